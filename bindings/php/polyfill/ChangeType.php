<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

enum ChangeType: string
{
    case Put = 'put';
    case Delete = 'delete';
}
