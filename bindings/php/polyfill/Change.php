<?php

// Generated from the extension's stub by scripts/php-package-files.py. Do not edit.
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

    private function __construct() {}
}
