<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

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

    public static function encode(#[\SensitiveParameter] mixed $value): string
    {
        try {
            $json = json_encode($value, self::FLAGS, self::MAX_DEPTH);
        } catch (\JsonException $error) {
            throw new EncodingException("the value cannot be stored: {$error->getMessage()}");
        }
        // json_encode() would turn these into empty objects.
        $leaves = [$value];
        array_walk_recursive($leaves, static function (mixed $leaf): void {
            if ($leaf instanceof \Closure || $leaf instanceof \Generator) {
                throw new EncodingException('the value cannot be stored: a ' . $leaf::class . ' has no content');
            }
        });
        return $json;
    }

    /** Returns bytes that are not JSON as a string. */
    public static function decode(string $bytes, bool $asArrays = true): mixed
    {
        try {
            return self::parse($bytes, $asArrays);
        } catch (\JsonException) {
            return $bytes;
        }
    }

    /** @throws \JsonException */
    public static function parse(string $bytes, bool $asArrays = true): mixed
    {
        return json_decode($bytes, $asArrays, self::MAX_DEPTH + 1, JSON_THROW_ON_ERROR);
    }

    /**
     * Applies each document to the next as a merge patch (RFC 7396).
     *
     * @param non-empty-list<string> $documents
     */
    public static function merged(array $documents): mixed
    {
        // Only objects tell an empty object from an empty list.
        $value = self::decode(array_pop($documents), false);
        foreach (array_reverse($documents) as $patch) {
            $value = self::patched($value, self::decode($patch, false));
        }
        return self::withArrays($value);
    }

    private static function patched(mixed $target, mixed $patch): mixed
    {
        if (!is_object($patch)) {
            return $patch;
        }
        $members = is_object($target) ? (array) $target : [];
        foreach ((array) $patch as $name => $value) {
            if ($value === null) {
                unset($members[$name]);
            } else {
                $members[$name] = self::patched($members[$name] ?? null, $value);
            }
        }
        return (object) $members;
    }

    private static function withArrays(mixed $value): mixed
    {
        return is_object($value) || is_array($value) ? array_map(self::withArrays(...), (array) $value) : $value;
    }
}
