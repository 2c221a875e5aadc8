<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Illuminate\Container\Container;
use Illuminate\Foundation\Application;
use Illuminate\Log\LogManager;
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

    /** @param bool $atOnce Whether the problem may keep the application from booting. */
    public static function log(string $message, bool $atOnce = false): void
    {
        $app = Container::getInstance();
        if (!$app instanceof Application || isset(self::$seen[$message])) {
            return;
        }
        self::$seen[$message] = true;
        $write = static function () use ($app, $message, $atOnce): void {
            $marker = $app->storagePath() . '/framework/cache/cfgstore-warning-' . md5($message);
            if (is_file($marker) && time() - (int) @filemtime($marker) < self::INTERVAL_SECS) {
                return;
            }
            try {
                // The application's manager would keep a channel that providers have yet to configure.
                /** @var LoggerInterface $logger */
                $logger = $atOnce ? new LogManager($app) : $app->make('log');
                $logger->warning("cfgstore: $message");
                // Another user's file can be replaced, but not touched.
                @unlink($marker);
                @touch($marker);
            } catch (\Throwable) {
                // A broken log must not fail config().
                error_log("cfgstore: $message");
            }
        };
        // Providers may still add log drivers until the application has booted.
        $atOnce ? $write() : $app->booted($write);
    }
}
