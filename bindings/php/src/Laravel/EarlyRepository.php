<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Illuminate\Config\Repository;
use Illuminate\Contracts\Container\Container;
use Illuminate\Events\Dispatcher;
use Illuminate\Foundation\Application;
use Illuminate\Foundation\Bootstrap\LoadConfiguration;
use Illuminate\Foundation\Bootstrap\RegisterFacades;
use Illuminate\Foundation\PackageManifest;
use Illuminate\Foundation\ProviderRepository;
use Illuminate\Support\Facades\Facade;

/**
 * Puts our config repository in place before any provider can keep Laravel's. It has only the values of the files
 * until CfgstoreServiceProvider connects it, so the order of the providers keeps its meaning.
 */
final class EarlyRepository
{
    /** Call this in bootstrap/app.php if the log says that a package has kept the config repository. */
    public static function register(Application $app): void
    {
        $app->afterBootstrapping(LoadConfiguration::class, static fn () => self::install($app));
    }

    /**
     * Does the work of the autoloader of before-providers.php, and registers it again if the bootstrap is unusual.
     * Unlike a listener or a resolving() callback, an extender costs the other events and services nothing.
     *
     * @param \Closure(string): void $autoloader
     *
     * @internal
     */
    public static function followBootstrap(Application $app, \Closure $autoloader): void
    {
        $app->extend(LoadConfiguration::class, static function (object $step) use ($app, $autoloader): object {
            // A listener may yet replace the repository, and a manifest that exists already calls no extender.
            if (self::precedeListeners($app) || \class_exists(PackageManifest::class, false)) {
                self::resume($autoloader);
            }
            return $step;
        });
        // Every application needs the manifest before its providers. Laravel's own RegisterFacades asks for it just
        // before it registers the alias loader.
        $app->extend(PackageManifest::class, static function (object $manifest) use ($app, $autoloader): object {
            $isUsual = $app->resolved(RegisterFacades::class) && !$app->bound(RegisterFacades::class);
            if (!$isUsual || !AliasLoaderHook::install()) {
                self::resume($autoloader);
            }
            return $manifest;
        });
    }

    /**
     * A callback of any bootstrapper may keep the repository too, and Laravel has no way to listen before it.
     * Returns whether there is such a callback.
     *
     * @internal
     */
    public static function precedeListeners(Container $app): bool
    {
        $event = 'bootstrapped: ' . LoadConfiguration::class;
        $events = self::service($app, 'events');
        if (!$events instanceof Dispatcher) {
            return false;
        }
        $property = new \ReflectionProperty(Dispatcher::class, 'listeners');
        /** @var array<string, list<mixed>> $listeners */
        $listeners = $property->getValue($events);
        if (!\preg_grep('/^bootstrapp(ed|ing): /', \array_keys($listeners)) && !$events->hasListeners($event)) {
            return false;
        }
        $listeners[$event] = [static fn () => self::install($app), ...$listeners[$event] ?? []];
        $property->setValue($events, $listeners);
        return true;
    }

    /** @internal */
    public static function install(Container $app): void
    {
        $config = $app->bound(Source::class) ? null : self::service($app, 'config');
        if ($config instanceof Repository && $config::class === Repository::class) {
            /** @var array<string, mixed> $items */
            $items = $config->all();
            $old = \WeakReference::create($config);
            unset($config);
            self::replaceUnlessKept($app, $old, new ConfigRepository($items, new Source([], held: true)));
        }
    }

    /**
     * Returns Laravel's own repository to an application that reads only its files.
     *
     * @internal
     */
    public static function remove(Container $app): void
    {
        /** @var Repository $config */
        $config = self::service($app, 'config');
        [$old, $new] = [\WeakReference::create($config), new Repository($config->all())];
        unset($config);
        self::replaceUnlessKept($app, $old, $new);
    }

    /** @param \Closure(string): void $autoloader */
    private static function resume(\Closure $autoloader): void
    {
        if (\class_exists(ProviderRepository::class, false)) {
            AliasLoaderHook::install();
        } else {
            \spl_autoload_register($autoloader, prepend: true);
        }
    }

    /** @param \WeakReference<Repository> $old A variable of the caller would count as keeping it. */
    private static function replaceUnlessKept(Container $app, \WeakReference $old, Repository $new): void
    {
        Facade::clearResolvedInstance('config');
        $app->extend('config', static fn (): object => $new);
        $kept = $old->get();
        if ($kept !== null) {
            $app->extend('config', static fn (): object => $kept);
        }
    }

    /** The service usually exists already, and make() takes several times as long to find it. */
    private static function service(Container $app, string $name): ?object
    {
        /** @var array<string, object> $instances */
        $instances = $app instanceof Application ? (new \ReflectionProperty($app, 'instances'))->getValue($app) : [];
        /** @var object|null */
        return $instances[$name] ?? ($app->bound($name) ? $app->make($name) : null);
    }
}
