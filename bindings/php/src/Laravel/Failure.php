<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Cfgstore\Exception\ExceptionInterface;
use Cfgstore\Exception\NotSyncedException;
use Cfgstore\Exception\UnavailableException;
use Illuminate\Container\Container;
use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Foundation\Bootstrap\HandleExceptions;
use Illuminate\Foundation\ProviderRepository;

/**
 * Reports that config() cannot read the store, in a way that lets Laravel log and show the error.
 *
 * @internal
 */
final class Failure
{
    /** Throws the error, or returns if the caller must get the values of the files. */
    public static function raise(ExceptionInterface $error): void
    {
        if (self::isBeingReported()) {
            return;
        }
        if (!Caller::isInside(ProviderRepository::class)) {
            throw $error;
        }
        // Laravel cannot show an error page until all providers are registered.
        Container::getInstance()->booting(static fn () => throw $error);
    }

    public static function isBeingReported(): bool
    {
        // A kernel reads the time zone when it terminates, which it also does after an error.
        foreach (debug_backtrace(DEBUG_BACKTRACE_IGNORE_ARGS) as $frame) {
            if (!str_starts_with($frame['class'] ?? '', __NAMESPACE__)) {
                if ($frame['function'] === 'terminate' && str_starts_with($frame['class'] ?? '', 'Illuminate\\')) {
                    return true;
                }
                break;
            }
        }
        return Caller::isInside(ExceptionHandler::class, HandleExceptions::class);
    }

    /** Adds Laravel's remedies to the error of a host that has no configuration to serve. */
    public static function explain(ExceptionInterface $error): ExceptionInterface
    {
        if ($error instanceof UnavailableException || $error instanceof NotSyncedException) {
            // A new exception would lose what isRetryable() reports.
            (new \ReflectionProperty(\Exception::class, 'message'))->setValue(
                $error,
                'config() cannot read cfgstore: ' . rtrim($error->getMessage(), '.') . '. To run without a store, set '
                . 'CFGSTORE_FAKE to a directory or remove CFGSTORE_PREFIX and CFGSTORE_LAYERS, '
                . 'then run "php artisan config:clear".',
            );
        }
        return $error;
    }
}
