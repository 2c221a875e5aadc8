<?php

declare(strict_types=1);

namespace Cfgstore;

use Cfgstore\Exception\SealedException;

/**
 * A sealed value, as a client without a keyring returns it.
 *
 * @internal
 */
final class Envelope
{
    public static function is(mixed $value): bool
    {
        return is_array($value) && is_string($value['$sealed'] ?? null) && preg_match('/^v\d/', $value['$sealed']);
    }

    public static function error(string $key): SealedException
    {
        return new SealedException("The value of \"$key\" is sealed. Set cfgstore.keyring to its keyring.");
    }
}
