<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Envelope;
use Cfgstore\Exception\EncodingException;

/**
 * Converts between values and the bytes that the extension stores.
 *
 * @internal
 */
final class Json
{
    public const MAX_DEPTH = 512;
    private const FLAGS = JSON_UNESCAPED_SLASHES | JSON_UNESCAPED_UNICODE | JSON_UNESCAPED_LINE_TERMINATORS
        | JSON_PRESERVE_ZERO_FRACTION | JSON_THROW_ON_ERROR;
    /** The built-in classes whose whole content json_encode() sees. */
    private const TRANSPARENT_CLASSES = ['stdClass', 'ArrayObject', 'ArrayIterator', 'SplFixedArray'];

    public static function encode(#[\SensitiveParameter] mixed $value): string
    {
        try {
            $json = json_encode($value, self::FLAGS, self::MAX_DEPTH);
        } catch (\JsonException $error) {
            throw new EncodingException("the value cannot be stored: {$error->getMessage()}");
        }
        self::checkObjects($value);
        return $json;
    }

    /** Returns bytes that are not JSON as a string. */
    public static function decode(string $bytes): mixed
    {
        try {
            return self::parse($bytes);
        } catch (\JsonException) {
            return $bytes;
        }
    }

    /** @throws \JsonException */
    public static function parse(string $bytes): mixed
    {
        return json_decode($bytes, true, self::MAX_DEPTH + 1, JSON_THROW_ON_ERROR);
    }

    /**
     * Returns the value that a read gives. The fake has no keys, so it cannot open a sealed value.
     *
     * @throws \Cfgstore\Exception\SealedException
     */
    public static function open(string $key, string $bytes): mixed
    {
        $value = self::decode($bytes);
        return Envelope::is($value) ? throw Envelope::error($key) : $value;
    }

    /** Ignores white space and escapes. */
    public static function isEqual(string $one, string $other): bool
    {
        return self::decode($one) === self::decode($other);
    }

    public static function isObject(string $bytes): bool
    {
        return str_starts_with(ltrim($bytes), '{') && is_array(self::decode($bytes));
    }

    /** Returns whether the bytes are an object or a list, and not the wrapper of a sealed value or of a variable. */
    public static function isDocument(string $bytes): bool
    {
        $value = self::decode($bytes);
        if (!is_array($value) || Envelope::is($value)) {
            return false;
        }
        return count($value) !== 1 || !is_string($value['$template'] ?? null);
    }

    /** Like isDocument(), but throws for a sealed value that may be a document. */
    public static function hasFields(string $key, string $bytes): bool
    {
        self::open($key, $bytes);
        return self::isDocument($bytes);
    }

    /** Applies a merge patch (RFC 7396). */
    public static function patched(string $target, string $patch): string
    {
        if (!self::isObject($patch)) {
            return $patch;
        }
        $members = self::isObject($target) ? (new JsonText($target))->members() : [];
        foreach ((new JsonText($patch))->members() as $name => $value) {
            if ($value === 'null') {
                unset($members[$name]);
            } else {
                $members[$name] = self::patched($members[$name] ?? 'null', $value);
            }
        }
        $pair = static fn (int|string $name, string $value): string => self::encode((string) $name) . ":$value";
        return '{' . implode(',', array_map($pair, array_keys($members), $members)) . '}';
    }

    /** Refuses an object whose content json_encode() would drop. */
    private static function checkObjects(#[\SensitiveParameter] mixed $value): void
    {
        if ($value instanceof \JsonSerializable && ($serialized = $value->jsonSerialize()) !== $value) {
            self::checkObjects($serialized);
            return;
        }
        if (is_object($value) && !$value instanceof \UnitEnum) {
            $isPublic = static fn (int|string $name): bool => !str_starts_with((string) $name, "\0");
            // A cast would wrap a closure in a list.
            $public = $value instanceof \Closure ? [] : array_filter((array) $value, $isPublic, ARRAY_FILTER_USE_KEY);
            if ($public === [] && self::hasHiddenContent($value)) {
                throw new EncodingException(
                    'the value cannot be stored: an object of class ' . get_debug_type($value)
                    . ' has no public properties; implement JsonSerializable, or pass an array',
                );
            }
            $value = $public;
        }
        foreach (is_array($value) ? $value : [] as $member) {
            self::checkObjects($member);
        }
    }

    private static function hasHiddenContent(object $object): bool
    {
        if ((array) $object !== []) {
            return true;
        }
        foreach ([$object::class, ...class_parents($object)] as $class) {
            if ((new \ReflectionClass($class))->isInternal()) {
                return !in_array($class, self::TRANSPARENT_CLASSES, true);
            }
        }
        return false;
    }
}
