<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Cfgstore\Connection;
use Cfgstore\Exception\InvalidArgumentException;
use Illuminate\Support\Str;
use Symfony\Component\Console\Input\ArgvInput;

/**
 * Interprets config/cfgstore.php. A web request with a cached configuration does not load this class.
 *
 * @internal
 */
final class Settings
{
    /**
     * These commands use stored values if they can, but do no harm with the files alone. Those that reach a database,
     * a queue or the routes' cache do not belong here. `test` only starts a process, which reads phpunit.xml.
     */
    private const NEED_NO_EXTENSION = [
        '_complete', 'cache:table', 'config:publish', 'docs', 'dusk', 'env:decrypt', 'env:encrypt', 'event:cache',
        'event:generate', 'event:list', 'inspire', 'install:broadcasting', 'lang:publish', 'make:*',
        'notifications:table', 'optimize:clear', 'queue:*table', 'sail:*', 'session:table', 'storage:link',
        'storage:unlink', 'stub:publish', 'test', 'view:cache', 'view:clear',
    ];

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
        // The value of this option is no command either.
        $line = preg_replace('/\0--env\0[^\0]*/', '', implode("\0", $_SERVER['argv']));
        $command = (new ArgvInput(explode("\0", $line)))->getFirstArgument() ?? 'list';
        $canRead = isset($settings['fake']) || extension_loaded('cfgstore');
        return Str::is([...$settings['offline_commands'], ...$canRead ? [] : self::NEED_NO_EXTENSION], $command);
    }
}
