<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Cfgstore\ClientInterface;
use Cfgstore\Connection;
use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\ExtendedClientInterface;
use Cfgstore\ExtendedReaderInterface;
use Cfgstore\Fake\Setting;
use Cfgstore\Laravel\Cache\Store;
use Cfgstore\Laravel\Import\ImportCommand;
use Cfgstore\Laravel\Maintenance\DownFile;
use Cfgstore\Laravel\Maintenance\Driver;
use Cfgstore\LockRunnerInterface;
use Cfgstore\ReaderInterface;
use Cfgstore\ValueWatchFactoryInterface;
use Illuminate\Cache\CacheManager;
use Illuminate\Contracts\Cache\CanFlushLocks;
use Illuminate\Contracts\Cache\Repository as Cache;
use Illuminate\Contracts\Config\Repository as Config;
use Illuminate\Contracts\Container\Container;
use Illuminate\Contracts\Foundation\MaintenanceMode;
use Illuminate\Support\Facades\Facade;
use Illuminate\Support\ServiceProvider;
use Laravel\Pennant\FeatureManager;

/** Connects Laravel to cfgstore. register() runs in every request, so it loads as little as it can. */
final class CfgstoreServiceProvider extends ServiceProvider
{
    private const DEFAULTS = __DIR__ . '/config/cfgstore.php';

    public function register(): void
    {
        // This is cheaper than make() followed by instance().
        $this->app->extend('config', function (Config $config) use (&$old, &$new): Config {
            $old = \WeakReference::create($config);
            return $new = $this->install($config);
        });
        Facade::clearResolvedInstance('config');
        // The old repository still exists only if an earlier provider has kept it.
        $isKept = ($old?->get() ?? $new) !== $new;
        if ($isKept && ReplacedRepository::connect($this->app, $old->get(), $new)) {
            Warning::log(
                'A package has kept the config repository from before CfgstoreServiceProvider, so its all() returns '
                . 'no array, except in tests and cache commands. '
                . 'Call Cfgstore\Laravel\EarlyRepository::register($app) in bootstrap/app.php, or add the '
                . 'package to "dont-discover" in composer.json and register its provider in the application.',
                atOnce: true,
            );
        }
        if (ConfigRepository::isEarly($new)) {
            $new = null;
            EarlyRepository::remove($this->app);
        }
        // Pennant merges its default stores only if there are none, so ours must come after its register().
        $this->app->booting($this->addPennantStore(...));
    }

    /** Adds the services that the settings ask for, and returns the repository that the application is to use. */
    private function install(Config $config): Config
    {
        $app = $this->app;
        $items = $config->all();
        // The mark is in the cached configuration too, and is cheaper to test than the existence of that file.
        $cached = isset($items['cfgstore']['complete']);
        if (!$cached) {
            $items = $this->addDefaults($config);
        }
        $settings = $items['cfgstore'];
        if (isset($settings['require_endpoints'])) {
            // The application may create a client of its own before the first read of config().
            Connection::requireEndpoints($settings);
        }
        // Under Octane, runningInConsole() is false although the process serves many requests.
        $console = \PHP_SAPI === 'cli' || \PHP_SAPI === 'phpdbg';

        $source = new Source($settings, held: !$console);
        $app->instance(Source::class, $source);
        $app->bind(ClientInterface::class, static fn (): ClientInterface => $source->client());
        $app->alias(ClientInterface::class, ExtendedClientInterface::class);
        $app->alias(ClientInterface::class, ExtendedReaderInterface::class);
        $app->alias(ClientInterface::class, ValueWatchFactoryInterface::class);
        $app->alias(ClientInterface::class, LockRunnerInterface::class);
        $app->bindIf(ReaderInterface::class, ClientInterface::class);
        $app->extend('cache', fn (object $cache): object => $this->addCacheDriver($cache, $source));

        if ($console || \PHP_SAPI === 'frankenphp') {
            (new Units($source))->listen($app->make('events'));
        }
        if ($console) {
            $this->commands([ImportCommand::class]);
            $this->publishes([self::DEFAULTS => $app->configPath('cfgstore.php')], 'cfgstore');
        }
        if ($console && !$cached && Caller::isCachingConfig()) {
            FrozenReads::report($app->configPath());
        }
        $offline = $console && Settings::isOfflineCommand($settings);
        if (!$cached && (!$offline || Caller::isCachingConfig())) {
            try {
                Settings::check($items);
            } catch (InvalidArgumentException $error) {
                // Laravel cannot show an error until all providers are registered.
                $app->booting(static fn () => throw $error);
                return $config;
            }
        }
        if ($offline) {
            return $config;
        }
        if ($settings['prefix'] || $settings['layers'] || isset($settings['fake'])) {
            if (!$cached && Caller::isCachingConfig()) {
                $source->suspendWhileCaching();
            }
            $config = ConfigRepository::isEarly($config)
                ? $config->readFrom($source)
                : new ConfigRepository($items, $source);
        }
        if ($settings['maintenance'] || ($items['app']['maintenance']['driver'] ?? null) === 'cfgstore') {
            if (interface_exists(MaintenanceMode::class)) {
                $app->bind(MaintenanceMode::class, static fn (): Driver => new Driver($source));
            } else {
                (new DownFile($source, $app))->register();
            }
        }
        return $config;
    }

    /** @return array<string, mixed> The whole configuration. */
    private function addDefaults(Config $config): array
    {
        $settings = $config->get('cfgstore', []) + require self::DEFAULTS;
        $environment = $config->get('app.env');
        $settings['require_endpoints'] ??= $environment === 'production' ? 'warn' : null;
        $cacheDir = $environment === 'testing' ? null : $this->app->storagePath() . '/framework/cache';
        $config->set('cfgstore', ['complete' => true] + Setting::resolve($settings, $this->app->basePath(), $cacheDir));
        if (!$config->has('cache.stores.cfgstore')) {
            $config->set('cache.stores.cfgstore', ['driver' => 'cfgstore']);
        }
        return $config->all();
    }

    private function addPennantStore(): void
    {
        if (!$this->app->bound(FeatureManager::class)) {
            return;
        }
        $config = $this->app->make('config');
        // Unlike has(), all() needs no store.
        if (!isset($config->all()['pennant']['stores']['cfgstore'])) {
            $config->set('pennant.stores.cfgstore', ['driver' => 'cfgstore']);
        }
        $this->callAfterResolving(FeatureManager::class, function (FeatureManager $manager): void {
            // Pennant binds the closure to the manager, so it cannot be static.
            $manager->extend('cfgstore', fn (Container $app): object => Pennant\Driver::create($app, $manager));
        });
    }

    private function addCacheDriver(object $cache, Source $source): object
    {
        if ($cache instanceof CacheManager) {
            // Laravel binds the closure to the manager, so it cannot be static.
            $cache->extend('cfgstore', function (Container $app, array $config) use ($cache, $source): Cache {
                $prefix = (string) ($config['prefix'] ?? $app->make('config')->get('cache.prefix'));
                $classes = $app->make('config')->get('cache.serializable_classes') ?? true;
                // Laravel 12 and earlier lack this contract.
                $store = interface_exists(CanFlushLocks::class)
                    ? new class ($source, $prefix, $classes) extends Store implements CanFlushLocks {
                    }
                    : new Store($source, $prefix, $classes);
                return $cache->repository($store, $config);
            });
        }
        return $cache;
    }
}
