<?php

// Starts the Laravel in the working directory as its own kernel does, until it has its configuration. It registers no
// provider, so nothing can store or use a changed value.

declare(strict_types=1);

use Cfgstore\Setup\Change;
use Illuminate\Config\Repository;
use Illuminate\Contracts\Console\Kernel;
use Illuminate\Foundation\Application;
use Illuminate\Foundation\Bootstrap;

return static function (Change $change): void {
    $noCache = (string) getenv('CFGSTORE_SCRATCH') . '/config.php';
    $_SERVER['APP_CONFIG_CACHE'] = $_ENV['APP_CONFIG_CACHE'] = $noCache;
    define('LARAVEL_START', microtime(true));
    require './vendor/autoload.php';
    /** @var Application $application */
    $application = require './bootstrap/app.php';

    /** @var object $kernel */
    $kernel = $application->make(Kernel::class);
    $steps = [Bootstrap\LoadEnvironmentVariables::class, Bootstrap\LoadConfiguration::class];
    if (method_exists($kernel, 'bootstrappers')) {
        /** @var list<string> $ownSteps */
        $ownSteps = (new ReflectionMethod($kernel, 'bootstrappers'))->invoke($kernel);
        $loading = array_key_first((array) preg_grep('/Config\w*$/', $ownSteps));
        $steps = $loading === null ? $steps : array_slice($ownSteps, 0, (int) $loading + 1);
    }
    $application->bootstrapWith($steps);

    /** @var Repository $config */
    $config = $application->make('config');
    $settings = $config->all();
    $result = ['arrived' => $change->arrivedIn($settings), 'hidden' => $change->hiddenIn($settings)];

    $holdsOldValue = static function (string $file) use ($change, $result): bool {
        return array_intersect($change->writtenIn($file), $result['hidden']) !== [];
    };
    $holders = $result['hidden'] === [] ? [] : array_filter(get_included_files(), $holdsOldValue);
    $holder = array_pop($holders);

    // The extension gives getenv() another path, which does not exist either.
    $cache = method_exists($application, 'getCachedConfigPath') ? $application->getCachedConfigPath() : null;
    $obeys = $cache === $noCache || str_contains((string) $cache, '.cfgstore/');
    if ($cache === null && $holder !== null && (require $holder) === $settings) {
        $cache = $holder;
    }
    $change->finish($result + ['holder' => $holder, 'own_cache' => $obeys ? null : $cache]);
};
