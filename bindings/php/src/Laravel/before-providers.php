<?php

/**
 * Laravel gives a package no way to run before the providers of other packages. But it loads ProviderRepository just
 * before it registers them, and an autoloader can notice that. AliasLoaderHook serves the applications that find the
 * class already loaded.
 *
 * An autoloader adds about 600 instructions to each of a request's hundreds of classes. So under a link with
 * cache-config, this one hands over to the application, whose constructor loads EventServiceProvider. That is not the
 * default, because a program that discards its first application would lose the hook.
 */

declare(strict_types=1);

use Cfgstore\Laravel\AliasLoaderHook;
use Cfgstore\Laravel\EarlyRepository;
use Illuminate\Container\Container;
use Illuminate\Events\EventServiceProvider;
use Illuminate\Foundation\AliasLoader;
use Illuminate\Foundation\Application;
use Illuminate\Foundation\Bootstrap\LoadConfiguration;
use Illuminate\Foundation\ProviderRepository;

if (class_exists(ProviderRepository::class, false) && class_exists(AliasLoader::class)) {
    AliasLoaderHook::install();
    return;
}

// Without Composer, a variable of this file would be global.
(static function (): void {
    $loader = static function (string $class) use (&$loader): void {
        if ($class === ProviderRepository::class && class_exists(AliasLoader::class)) {
            EarlyRepository::install(Container::getInstance());
            AliasLoaderHook::install();
        } elseif ($class === LoadConfiguration::class && class_exists(Container::class, false)) {
            EarlyRepository::precedeListeners(Container::getInstance());
        } elseif ($class === EventServiceProvider::class && class_exists(Application::class, false)) {
            $isWanted = function_exists('getenv') && getenv('CFGSTORE_CACHE_CONFIG') === '1';
            $app = $isWanted ? Container::getInstance() : null;
            /** @var Closure(string): void $loader */
            if ($app instanceof Application && spl_autoload_unregister($loader)) {
                EarlyRepository::followBootstrap($app, $loader);
                // PHP skips the autoloader after one that removes itself, so the lookup must start again.
                spl_autoload_call($class);
            }
        }
    };
    spl_autoload_register($loader, true, true);
})();
