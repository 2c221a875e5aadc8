<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Illuminate\Foundation\Console\ConfigCacheCommand;
use Illuminate\Foundation\Console\RouteCacheCommand;
use Symfony\Component\Console\Input\ArgvInput;

/**
 * Recognises the parts of Laravel that must not see stored values. Laravel has no event for them, and the command line
 * does not tell: `optimize` and Artisan::call() run config:cache too.
 *
 * @internal
 */
final class Caller
{
    public static function isCachingConfig(): bool
    {
        return self::isInside(ConfigCacheCommand::class);
    }

    /** Whether this application is booted only to build or clear Laravel's caches. */
    public static function isCacheCommand(): bool
    {
        // The first application boots before its command runs.
        $command = \PHP_SAPI === 'cli' ? (string) (new ArgvInput())->getFirstArgument() : '';
        return preg_match('/^(optimize|package:discover|.+:(cache|clear))$/', $command) === 1
            || self::isInside(ConfigCacheCommand::class, RouteCacheCommand::class);
    }

    public static function isInside(string ...$classes): bool
    {
        foreach (array_column(debug_backtrace(DEBUG_BACKTRACE_IGNORE_ARGS), 'class') as $caller) {
            foreach ($classes as $class) {
                if (is_a($caller, $class, true)) {
                    return true;
                }
            }
        }
        return false;
    }
}
