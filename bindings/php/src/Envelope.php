<?php

declare(strict_types=1);

namespace Cfgstore;

use Cfgstore\Exception\SealedException;

/**
 * A sealed value as it is stored. A client returns it with `keyring: ''`, and before 0.7.0 also without a keyring.
 *
 * @internal
 */
final class Envelope
{
    public static function is(mixed $value): bool
    {
        return is_array($value) && is_string($value['$sealed'] ?? null) && preg_match('/^v\d/', $value['$sealed']);
    }

    public static function occursIn(mixed $value): bool
    {
        return self::is($value) || (is_array($value) && array_filter($value, self::occursIn(...)) !== []);
    }

    public static function error(string $key): SealedException
    {
        return new SealedException("The value of \"$key\" is sealed. Set cfgstore.keyring to its keyring.");
    }
}
