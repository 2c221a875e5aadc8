<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** An argument is invalid. Retrying will not help. */
class InvalidArgumentException extends StoreException {}
