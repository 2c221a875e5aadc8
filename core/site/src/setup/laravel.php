<?php

// Returns the configuration of the Laravel in the working directory. It boots no provider, and uses none of its caches.

declare(strict_types=1);

use Illuminate\Config\Repository;
use Illuminate\Contracts\Console\Kernel;
use Illuminate\Foundation\Application;
use Illuminate\Foundation\Bootstrap;

foreach (['CONFIG', 'PACKAGES', 'SERVICES'] as $name) {
    $_SERVER["APP_{$name}_CACHE"] = $_ENV["APP_{$name}_CACHE"] = (string) getenv('CFGSTORE_SCRATCH') . "/{$name}.php";
}
/** @var Application $application */
$application = require './bootstrap/app.php';
$application->make(Kernel::class);
$application->bootstrapWith([
    Bootstrap\LoadEnvironmentVariables::class,
    Bootstrap\LoadConfiguration::class,
    Bootstrap\RegisterFacades::class,
    Bootstrap\SetRequestForConsole::class,
    Bootstrap\RegisterProviders::class,
]);
/** @var Repository $config */
$config = $application->make('config');
return $config->all();
