<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\Exception\TooLargeException;

/**
 * Rejects the arguments that a store with default settings rejects.
 *
 * @internal
 */
final class Check
{
    public const MAX_REQUEST_BYTES = 1572864;
    public const MAX_LOCK_NAME_BYTES = 1024;
    private const MAX_KEY_BYTES = 65536;
    private const MAX_TTL_SECS = 10 * 365 * 86400;
    private const ADDRESS = '~^(agent:)?([a-z]+://|(unix|embedded):/|localhost(:\d+)?$|[^/]*:2379\d?(,|$))~i';

    /** Returns the key with its prefix. */
    public static function key(string $prefix, string $key): string
    {
        self::that($key !== '', 'the key is empty; name at least one byte');
        self::size('the key with its prefix', strlen($prefix . $key), self::MAX_KEY_BYTES);
        return $prefix . $key;
    }

    public static function ttl(?float $ttl): ?float
    {
        $isValid = $ttl === null || ($ttl > 0 && $ttl <= self::MAX_TTL_SECS);
        self::that($isValid, 'the ttl is out of range; it must be more than 0 seconds and at most ten years');
        return $ttl;
    }

    public static function wait(float $seconds): float
    {
        self::that($seconds >= 0, 'the time to wait must be 0 seconds or more');
        return $seconds;
    }

    public static function comment(string $text): void
    {
        $isValid = strlen($text) <= 1024 && preg_match('/^\P{Cc}*$/uD', $text) === 1;
        self::that($isValid, 'a comment must be one line of UTF-8, of at most 1024 bytes');
    }

    public static function name(string $what, string $name): string
    {
        $isValid = strlen($name) <= 128 && preg_match('/^\P{Cc}+$/uD', $name) === 1;
        self::that($isValid, "$what must have 1 to 128 bytes, and no control characters");
        return $name;
    }

    /** @param array<mixed> $values */
    public static function strings(string $what, array $values): void
    {
        self::that(array_filter($values, is_string(...)) === $values, "$what must have only strings");
    }

    /**
     * @param array<mixed> $fields
     * @param list<string> $known
     */
    public static function fields(string $what, #[\SensitiveParameter] array $fields, array $known): void
    {
        $unknown = implode(', ', array_diff(array_keys($fields), $known));
        self::that($unknown === '', "$what has the unknown field $unknown; expected " . implode(', ', $known));
    }

    /** An address may have a password, so no message quotes one. */
    public static function prefix(string $prefix): void
    {
        self::that(
            preg_match(self::ADDRESS, $prefix) !== 1,
            'the prefix is the address of a server; pass that as the endpoints, and a folder such as "/shop/" as the '
            . 'prefix',
        );
        self::that(
            preg_match('/[A-Za-z0-9]\z/', $prefix) !== 1 && preg_match('/[\pL\pN]\z/u', $prefix) !== 1,
            str_contains($prefix, '@')
                ? 'the prefix is a folder, and must end with a slash'
                : "the prefix \"$prefix\" is a folder, and must end with a slash: \"$prefix/\"",
        );
    }

    /** @param array<mixed> $layers */
    public static function layers(array $layers): void
    {
        self::that($layers !== [] && count($layers) <= 8, 'there must be 1 to 8 layers');
        self::that(array_filter($layers, is_string(...)) === $layers, 'each layer must be a string');
        foreach ($layers as $index => $layer) {
            self::prefix($layer);
            foreach (array_diff_key($layers, [$index => true]) as $other) {
                self::that(
                    !str_starts_with($layer, $other),
                    "layer \"$layer\" lies inside layer \"$other\"; use prefixes that lie side by side",
                );
            }
        }
    }

    public static function size(string $what, int $bytes, int $maxBytes): void
    {
        if ($bytes > $maxBytes) {
            throw new TooLargeException("$what has $bytes bytes, but the limit is $maxBytes");
        }
    }

    public static function that(bool $isValid, string $message): void
    {
        if (!$isValid) {
            throw new InvalidArgumentException($message);
        }
    }
}
