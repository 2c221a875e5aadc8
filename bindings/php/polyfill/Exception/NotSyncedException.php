<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** This host has no copy of the configuration yet. */
class NotSyncedException extends StoreException {}
