<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/**
 * Implemented by every exception of the extension.
 */
interface ExceptionInterface extends \Throwable
{
    /** Returns whether the same call may succeed later. */
    public function isRetryable(): bool;

    /** Returns whether the failed write may have been applied. If so, read before you write again. */
    public function mayHaveHappened(): bool;
}
