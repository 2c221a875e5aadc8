<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** This process lacks the required permission. */
class AccessDeniedException extends StoreException {}
