<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/** Runs code under a lock. Client documents the method. */
interface LockRunnerInterface
{
    /**
     * @template T
     *
     * @param callable(LockInterface): T $callback
     *
     * @return T
     */
    public function withLock(string $name, callable $callback, float $ttl = 10.0, float $wait = 0.0): mixed;
}
