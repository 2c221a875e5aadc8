<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

abstract class StoreException extends \RuntimeException implements ExceptionInterface
{
    protected bool $retryable = false;
    protected bool $mayHaveHappened = false;

    final public function isRetryable(): bool
    {
        return $this->retryable;
    }

    final public function mayHaveHappened(): bool
    {
        return $this->mayHaveHappened;
    }
}
