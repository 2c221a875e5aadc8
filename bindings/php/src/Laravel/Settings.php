<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Cfgstore\Connection;
use Cfgstore\Exception\InvalidArgumentException;
use Symfony\Component\Console\Input\ArgvInput;

/**
 * Interprets config/cfgstore.php. A web request with a cached configuration does not load this class.
 *
 * @internal
 */
final class Settings
{
    /**
     * Makes `fake` null, an array or an absolute path. Pages and commands have different working directories.
     *
     * @param array<string, mixed> $settings
     *
     * @return array<string, mixed>
     */
    public static function resolveFake(#[\SensitiveParameter] array $settings, string $basePath): array
    {
        foreach (['fake', 'fake_file'] as $name) {
            $value = $settings[$name];
            // PHPUnit passes "true" on as "1".
            $switch = is_array($value) ? null : filter_var($value, FILTER_VALIDATE_BOOL, FILTER_NULL_ON_FAILURE);
            if ($switch === true && $name === 'fake') {
                // This is the setting for tests, which must not share the locks of a development server.
                return ['fake' => [], 'fake_file' => null] + $settings;
            }
            if ($switch === false) {
                $settings[$name] = null;
            } elseif (is_string($value) && !preg_match('#^([/\\\\]|[A-Za-z]:)#', $value)) {
                $settings[$name] = "$basePath/$value";
            }
        }
        return $settings;
    }

    /**
     * @param array<string, mixed> $items The whole configuration.
     *
     * @throws InvalidArgumentException
     */
    public static function check(#[\SensitiveParameter] array $items): void
    {
        $settings = $items['cfgstore'];
        Connection::check($settings, needsSlash: true);
        $drivers = [
            $items['app']['maintenance']['driver'] ?? null,
            $items['cache']['stores'][$items['cache']['default'] ?? '']['driver'] ?? null,
        ];
        if ($settings['maintenance'] || in_array('cfgstore', $drivers, true)) {
            Connection::statePrefix($settings);
        }
    }

    /**
     * Returns whether this process is an artisan command that reads only the files.
     *
     * @param array<string, mixed> $settings
     */
    public static function isOfflineCommand(#[\SensitiveParameter] array $settings): bool
    {
        // The arguments of a test runner or another script are not commands.
        if (basename($_SERVER['argv'][0] ?? '') !== 'artisan') {
            return false;
        }
        $command = (new ArgvInput())->getFirstArgument() ?? 'list';
        // It empties the default cache, which stored values may name. Without the extension, there are none.
        $clearsOwnCache = $command === 'optimize:clear' && !isset($settings['fake']) && !extension_loaded('cfgstore');
        return $clearsOwnCache || in_array($command, $settings['offline_commands'], true);
    }
}
