<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/**
 * See Job.
 *
 * @property-read string        $id
 * @property-read int           $attempts
 * @property-read LockInterface $lock
 */
interface JobInterface
{
    public function value(): mixed;

    public function complete(): void;

    public function release(): void;
}
