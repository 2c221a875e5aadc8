<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/** Another name for ReaderInterface. */
interface ExtendedReaderInterface extends ReaderInterface
{
}
