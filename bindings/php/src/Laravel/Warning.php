<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Illuminate\Container\Container;
use Illuminate\Foundation\Application;
use Psr\Log\LoggerInterface;

/**
 * Logs a problem of the configuration. Every request meets it again, so a file's time limits it to one entry a day.
 *
 * @internal
 */
final class Warning
{
    private const INTERVAL_SECS = 86400;

    /** @var array<string, true> The logger reads config(), which may report the same problem again. */
    private static array $seen = [];

    public static function log(string $message): void
    {
        $app = Container::getInstance();
        if (!$app instanceof Application || isset(self::$seen[$message])) {
            return;
        }
        self::$seen[$message] = true;
        // Providers may still add log drivers until the application has booted.
        $app->booted(static function () use ($app, $message): void {
            $marker = $app->storagePath() . '/framework/cache/cfgstore-warning-' . md5($message);
            if (is_file($marker) && time() - (int) @filemtime($marker) < self::INTERVAL_SECS) {
                return;
            }
            try {
                /** @var LoggerInterface $logger */
                $logger = $app->make('log');
                $logger->warning("cfgstore: $message");
                // Another user's file can be replaced, but not touched.
                @unlink($marker);
                @touch($marker);
            } catch (\Throwable) {
                // A broken log must not fail config().
                error_log("cfgstore: $message");
            }
        });
    }
}
