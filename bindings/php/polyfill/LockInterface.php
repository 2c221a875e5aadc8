<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/**
 * See Lock.
 *
 * @property-read int    $token
 * @property-read string $key
 */
interface LockInterface
{
    public function isHeld(): bool;

    public function release(): void;

    public function upgrade(float $wait = 0.0): void;

    public function downgrade(): void;
}
