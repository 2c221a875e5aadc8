<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/** Watches values. Client documents the method. */
interface ValueWatchFactoryInterface
{
    public function watchValue(string $name, #[\SensitiveParameter] mixed $default = Missing::Throws, ?float $timeout = null): ValueWatchInterface;
}
