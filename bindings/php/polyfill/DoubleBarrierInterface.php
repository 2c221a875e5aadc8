<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/**
 * See DoubleBarrier.
 *
 * @property-read LockInterface $lock
 */
interface DoubleBarrierInterface
{
    public function leave(float $wait = 60.0): void;
}
