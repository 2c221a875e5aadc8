<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** A value cannot be sealed or opened. */
class SealedException extends StoreException {}
