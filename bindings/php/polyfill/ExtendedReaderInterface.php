<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/** Everything that Client and View have in common. */
interface ExtendedReaderInterface extends ReaderInterface
{
    public function cacheKey(): string;

    public function flag(string $name, #[\SensitiveParameter] mixed $default = false, mixed $context = null): mixed;

    public function flagDetails(string $name, #[\SensitiveParameter] mixed $default = false, mixed $context = null): FlagDetails;
}
