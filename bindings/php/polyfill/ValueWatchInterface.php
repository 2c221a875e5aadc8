<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/**
 * See ValueWatch.
 *
 * @extends \Iterator<int, mixed>
 */
interface ValueWatchInterface extends \Iterator
{
    public function poll(float $timeout = 0.0): bool;

    public function value(): mixed;

    public function close(): void;

    /** @return resource */
    public function stream();
}
