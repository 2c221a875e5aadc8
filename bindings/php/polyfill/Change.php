<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/**
 * One change of one key.
 */
final class Change
{
    public readonly ChangeType $type;
    /** The key, without the client's prefix. */
    public readonly string $key;
    /** The new value; null for a delete. Not initialised if $error is set. */
    public readonly mixed $value;
    /** The previous value. Null if it did not exist, is no longer available, or is sealed with an unknown key. */
    public readonly mixed $previous;
    public readonly int $revision;
    /** The error if the new value is sealed and cannot be opened, otherwise null. */
    public readonly ?Exception\SealedException $error;
    /**
     * The position of the changed key's layer, or 0 without layers. The values are those of that layer, which an
     * earlier one may hide; read the key to get what applies.
     */
    public readonly int $layer;

    private function __construct() {}
}
