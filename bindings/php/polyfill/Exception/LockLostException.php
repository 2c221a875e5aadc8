<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** The lock is no longer held. A write that throws this has stored nothing. */
class LockLostException extends StoreException {}
