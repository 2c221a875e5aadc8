<?php

declare(strict_types=1);

namespace Cfgstore\WordPress;

/**
 * The hooks of the must-use plugin.
 *
 * If wp-config.php does not call Config::load(), options come from the database, and administrators see a notice.
 */
final class Plugin
{
    public static function register(Config $config): void
    {
        $options = new Options($config);
        $options->register();
        add_action('admin_menu', static fn () => (new AdminPage($config, $options))->addToMenu());
        add_action('cfgstore_option_refused', [Notice::class, 'remember']);
        add_action('all_admin_notices', [Notice::class, 'show']);
        if ($config->isLongRunning()) {
            self::runCronEventsAsJobs($config);
        }
    }

    /** WordPress has no hook around a cron event, but wp-cron.php unschedules each event before it runs it. */
    private static function runCronEventsAsJobs(Config $config): void
    {
        $wrap = static function (mixed $answer, mixed $time, string $hook) use ($config): mixed {
            // Inside another hook, it is a plugin that cancels an event.
            if (wp_doing_cron() && count($GLOBALS['wp_current_filter']) === 1) {
                add_action($hook, [$config, 'beginJob'], PHP_INT_MIN, 0);
                add_action($hook, [$config, 'endJob'], PHP_INT_MAX, 0);
            }
            return $answer;
        };
        add_filter('pre_unschedule_event', $wrap, 10, 3);
    }
}
