<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** No server could be reached or started, or it cannot serve now. */
class UnavailableException extends StoreException {}
