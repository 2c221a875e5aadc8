<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** The store works, but another client holds the lock or all permits. */
class LockBusyException extends TimeoutException {}
