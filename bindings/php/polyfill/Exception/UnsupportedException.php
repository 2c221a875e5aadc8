<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** The server or this version does not support the operation. */
class UnsupportedException extends StoreException {}
