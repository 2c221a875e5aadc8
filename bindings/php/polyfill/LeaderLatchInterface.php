<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/** See LeaderLatch. */
interface LeaderLatchInterface
{
    public function awaitLeadership(float $wait = 0.0): ?LockInterface;

    public function close(): void;
}
