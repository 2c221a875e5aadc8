<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/** The default of watchValue()'s `$default`: a missing value throws. */
enum Missing
{
    case Throws;
}
