<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/**
 * See Watch.
 *
 * @extends \Iterator<int, Change>
 */
interface WatchInterface extends \Iterator
{
    public function position(): int;
}
