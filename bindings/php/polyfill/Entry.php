<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/**
 * A key with its value and revisions at the time of the read.
 */
final class Entry
{
    /** The key, without the client's prefix. */
    public readonly string $key;
    public readonly mixed $value;
    /** Revision of the last change. Pass it to put() as `ifRevision`. */
    public readonly int $revision;
    /** Revision at which the key was created. */
    public readonly int $createRevision;
    /** Number of writes since the key was created, starting at 1. */
    public readonly int $version;

    private function __construct() {}
}
