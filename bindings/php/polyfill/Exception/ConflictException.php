<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** A key is not at the expected revision. Read it again before you retry. */
class ConflictException extends StoreException {}
