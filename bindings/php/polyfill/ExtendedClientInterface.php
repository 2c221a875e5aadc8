<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/** Another name for ClientInterface. */
interface ExtendedClientInterface extends ClientInterface, ExtendedReaderInterface
{
    public function withPrefix(string $prefix): ExtendedClientInterface;

    public function view(): ExtendedReaderInterface;
}
