<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** The requested history was discarded. Read the current state and continue from there. */
class CompactedException extends StoreException {}
