<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/** See Share. */
interface ShareInterface
{
    /** @return array<int, LockInterface> */
    public function rebalance(float $wait = 0.0): array;

    /** @return list<int> */
    public function standbyParts(): array;

    public function close(): void;
}
