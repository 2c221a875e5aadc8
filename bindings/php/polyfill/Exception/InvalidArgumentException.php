<?php

// Generated from the extension's stub by scripts/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** An argument is invalid. Retrying will not help. */
class InvalidArgumentException extends StoreException {}
