<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Laravel;

use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Scratch;

/** A package that is registered before ours may keep the config repository. */
final class EarlierProviderTest extends ShopTestCase
{
    public function testEveryHolderReadsAndWritesTheOneConfiguration(): void
    {
        $this->store->put('/shop/prod/session/driver', 'cookie');
        $seen = self::withoutHooks(self::withEarlierProvider($this->shop))->run('
            [$provider, $session] = [app()->getProvider(Illuminate\Earlier::class), app("session")];
            $seen = [$session->getDefaultDriver(), $provider->config()->all() === config()->all()];
            foreach (["closure" => app("held")(), "readonly" => $provider->fixed] as $name => $held) {
                $seen[$name] = [$held->get("session.driver"), $held["session"], $held->get("session.none", 1)];
                config(["$name.list" => [1], "$name.null" => null]);
                $held->push("$name.list", 2);
                $held->set(["$name.a.b" => 3, "top$name" => 4]);
                $held["new$name.a"] = 5;
                $seen[$name][] = [config($name), config("top$name"), config("new$name"), $held->has("$name.null")];
            }
            config(["session.driver" => "array"]);
            return [...$seen, $session->getDefaultDriver(), $provider->fixed->get("session.driver")];');
        $written = [['list' => [1, 2], 'null' => null, 'a' => ['b' => 3]], 4, ['a' => 5], true];
        $held = ['cookie', ['driver' => 'cookie'], 1, $written];
        $this->assertSame(['cookie', true, 'closure' => $held, 'readonly' => $held, 'array', 'array'], $seen);
    }

    public function testAKeptRepositoryFulfilsLaravelsContract(): void
    {
        $this->store->put('/shop/prod/shop/theme', ['colour' => 'red', 'font' => 'mono']);
        $seen = self::withEarlierProvider($this->shop)->run('
            $held = app("held")();
            $seen = [config("shop.theme.colour")];
            $held->set("shop.theme.colour", "green");
            $seen[] = config("shop.theme.colour");
            foreach ([clone $held, clone config()] as $clone) {
                $clone->set("shop.theme.colour", "pink");
            }
            return [...$seen, config("shop.theme"), $held["shop.theme.colour"], is_array($held->all())];');
        $this->assertSame(['red', 'green', ['colour' => 'green', 'font' => 'mono'], 'green', true], $seen);
        $this->assertFileDoesNotExist("{$this->shop->path}/storage/logs/laravel.log");
    }

    public function testASetOnAKeptRepositoryLeavesTheRestOfItsMapLive(): void
    {
        $this->store->put('/shop/prod/map', ['a' => 1, 'x.y' => 1]);
        $this->assertSame([2, ['b' => 3]], self::withEarlierProvider($this->shop)->run('
            app("held")()->set("map.b", 3);
            Cfgstore::set("map.a", 2);
            return [config("map.a"), config()->all()["map"]];'));
    }

    public function testNothingIsReportedIfEveryHolderGetsTheNewRepository(): void
    {
        $provider = self::withoutHooks(self::withEarlierProvider($this->shop))->read('config/earlier.php');
        $provider = str_replace(['readonly', 'fn () => $config'], ['', '1'], $provider);
        file_put_contents("{$this->shop->path}/config/earlier.php", $provider);
        $this->assertTrue($this->shop->run('return app()->getProvider("Illuminate\Earlier")->fixed === config();'));
        $this->assertFileDoesNotExist("{$this->shop->path}/storage/logs/laravel.log");
    }

    public function testAKeptRepositoryFollowsEachUnitBesideASecretThatCannotBeDecrypted(): void
    {
        $this->store->put('/shop/prod/only/stored', 1);
        $this->assertSame([1, 'new', false], self::withEarlierProvider($this->shop)->run('
            $first = app("held")()->get("only.stored");
            Cfgstore::put("shop/name", "new");
            Cfgstore::putBytes("secret", json_encode([\'$sealed\' => "v1.k.AAAA.AAAA"]));
            event("Laravel\\Octane\\Events\\TaskReceived", new stdClass());
            return [$first, app("held")()->get("shop.name"), isset(config()->all()["only"])];'));
    }

    public function testAKeptRepositoryThrowsForASecretThatCannotBeDecrypted(): void
    {
        $ini = Scratch::folder();
        self::withEarlierProvider($this->shop)->env['PHP_INI_SCAN_DIR'] .= ":$ini";
        $this->store->cfgctl('--keyring', "$ini/wrong", 'keys', 'new', '--pattern', '/other/*');
        $this->store->cfgctl('put', '/shop/prod/mail', '{"$sealed":"v1.k.AAAA.AAAA"}');
        $this->store->put('/shop/prod/only/stored', 1);
        foreach (['', "$ini/wrong"] as $keyring) {
            file_put_contents("$ini/keyring.ini", "cfgstore.keyring=$keyring\n");
            $this->assertSame(1, $this->shop->run('
                try { return app("held")()->get("mail.from.address"); }
                catch (\Cfgstore\Exception\SealedException) { return app("held")()->get("only.stored"); }'));
        }
    }

    public function testHoldersFollowAFake(): void
    {
        $this->assertSame(['array', 'array'], self::withEarlierProvider(new Shop(Php::withoutExtension(), ''))->run('
            Cfgstore::fake(["session/driver" => "array"]);
            return [app("session")->getDefaultDriver(), app("held")()->get("session.driver")];'));
    }

    public function testTheSubjectCookieIsInTimeForAKeptRepository(): void
    {
        $this->store->put('/shop/prod/app/name', 'old');
        $this->store->release('/shop/prod/app/name', 'new', 'users:100%');
        $shop = self::withEarlierProvider(new Shop($this->store->env(settings: 'cfgstore.subject_cookie=visitor')));
        $code = str_replace('= [', '= [\Cfgstore\Laravel\SetSubjectCookie::class,', $shop->read('app/HttpKernel.php'));
        file_put_contents("$shop->path/app/HttpKernel.php", $code);
        $first = $shop->get('/config?key=app.name');
        $next = $shop->get('/config?key=app.name', ['HTTP_COOKIE' => strtok($first->headers['set-cookie'][0], ';')]);
        $this->assertSame([['old'], ['new']], [$first->json(), $next->json()]);
        $this->assertArrayNotHasKey('set-cookie', $next->headers);
    }

    public function testAKeptRepositoryIsLiveAndReadsNothingInAdvance(): void
    {
        $this->store->put('/shop/prod/only/released', 'old');
        $this->store->release('/shop/prod/only/released', 'new', 'users:100%');
        $this->store->put('/shop/prod/earlier/set', 'stored');
        $shop = self::withEarlierProvider($this->shop);
        $probe = '
            $held = app("held")();
            event("Laravel\\Octane\\Events\\TaskReceived", new stdClass());
            Cfgstore::setSubject("ann");
            $seen = [$held->get("only.released"), $held->get("earlier.set")];
            event("Laravel\\Octane\\Events\\TaskTerminated", new stdClass());
            Cfgstore::put("payment/key", $secret = uniqid());
            $seen[] = $held->get("payment.key") === $secret;
            $dumps = json_encode([$held->all(), [...$held->all()]]) . print_r($held->all(), true);
            return [...$seen, str_contains($dumps, $secret), $held === config()];';
        $this->assertSame(['new', 'stored', true, false, true], $shop->run($probe));
        $this->assertSame(['new', 'stored', true, false, false], self::withoutHooks($shop)->run($probe));

        $remedy = 'Cfgstore\Laravel\EarlyRepository::register($app)';
        $this->assertStringContainsString($remedy, $shop->read('storage/logs/laravel.log'));
        self::addToBootstrap($shop, $remedy);
        $this->assertSame(['new', 'stored', true, false, true], $shop->run($probe));
    }

    public function testEveryApplicationOfAProcessGetsOurRepositoryFirst(): void
    {
        $this->store->put('/shop/prod/only/stored', 1);
        $shop = self::needingAnArray($this->shop);
        $this->assertSame([true, 1, true], $shop->run('
            app()->flush();
            (require "bootstrap/app.php")->make(Illuminate\Contracts\Console\Kernel::class)->bootstrap();
            Illuminate\Foundation\AliasLoader::getInstance()->alias("Added", Config::class);
            return [app("held")() === config(), app("held")()->get("only.stored"), class_exists("Added")];'));
        $shop->artisan('route:cache');
        $this->assertFileDoesNotExist("$shop->path/storage/logs/laravel.log");
    }

    public function testABootstrapCallbackGetsOurRepository(): void
    {
        $this->store->put('/shop/prod/only/stored', 1);
        foreach (['before' => 'RegisterProviders', 'after' => 'LoadConfiguration'] as $when => $class) {
            self::addToBootstrap($this->shop, "\$app->{$when}Bootstrapping(
                Foundation\\Bootstrap\\$class::class, fn () => \$GLOBALS['held'] ??= \$app['config'])");
            $this->assertSame([true, 1], $this->shop->run('
                return [is_array($GLOBALS["held"]->all()), $GLOBALS["held"]->get("only.stored")];'));
        }
    }

    public function testWithoutHooksACopyOfAKeptRepositoryChangesOnlyItself(): void
    {
        $this->store->put('/shop/prod/earlier/set', 'stored');
        $seen = self::withoutHooks(self::withEarlierProvider($this->shop))->run('
            foreach ([clone app("held")(), unserialize(serialize(app("held")()))] as $copy) {
                $seen[] = $copy->get("earlier.set");
                $copy->set(["earlier.set" => "own", "top" => 1]);
                $seen[] = [$copy->get("earlier.set"), $copy->get("top")];
            }
            return [...$seen, config("earlier.set"), config("top")];');
        $this->assertSame(['stored', ['own', 1], 'default', ['own', 1], 'stored', null], $seen);
    }

    public function testAPreloadedLaravelGetsOurRepositoryFirst(): void
    {
        $ini = Scratch::folder();
        self::needingAnArray($this->shop)->env['PHP_INI_SCAN_DIR'] .= ":$ini";
        file_put_contents("$ini/preload.php", "<?php require '{$this->shop->path}/vendor/autoload.php';
            class_exists(Illuminate\Foundation\ProviderRepository::class);");
        $user = posix_getpwuid(posix_geteuid())['name'];
        $settings = ['file_cache_only=0', 'file_cache=', "preload=$ini/preload.php", "preload_user=$user"];
        file_put_contents("$ini/preload.ini", 'opcache.' . implode("\nopcache.", $settings));
        $this->assertSame([true, true], $this->shop->run('
            return [isset(opcache_get_status(false)["preload_statistics"]), app("held")() === config()];'));
    }

    public function testASerializedRepositoryHasOnlyTheFiles(): void
    {
        $this->store->put('/shop/prod/earlier/set', 'stored');
        $this->assertSame(['stored', 'default'], self::withEarlierProvider($this->shop)->run('
            return [config("earlier.set"), unserialize(serialize(config()))->get("earlier.set")];'));
    }

    public function testWithoutHooksAFailedBootLogsTheFixAndCacheCommandsWork(): void
    {
        $this->store->put('/shop/prod/only/stored', 1);
        $shop = self::withoutHooks(self::needingAnArray($this->shop));
        $boot = 'require "vendor/autoload.php";
            try { (require "bootstrap/app.php")->make(Illuminate\Contracts\Console\Kernel::class)->bootstrap(); }
            catch (TypeError) { readfile("storage/logs/laravel.log"); }';
        $log = Php::start(['-r', $boot], $shop->env, $shop->path)->succeed();
        $this->assertStringContainsString('EarlyRepository::register', $log);
        $shop->artisan('route:cache');
        $shop->artisan('config:cache');
        $cached = require "$shop->path/bootstrap/cache/config.php";
        $this->assertGreaterThan(0, $cached['n']);
        $this->assertArrayNotHasKey('only', $cached);
    }

    public function testWithoutHooksTestsAndFakesGetAnArray(): void
    {
        foreach (['', 'CFGSTORE_FAKE=true', "APP_ENV=testing\nCFGSTORE_PREFIX=/shop/prod/"] as $settings) {
            $shop = self::withoutHooks(self::needingAnArray(new Shop($this->shop->env, $settings)));
            $this->assertSame(array_fill(0, 2, ['a' => 1, 'b' => 2, 'c' => 3]), $shop->run('
                Cfgstore::fake(["map/a" => 1]);
                app("held")()->set("map.b", 2);
                config(["map.c" => 3]);
                $maps = [config("map"), array_merge(app("held")()->all())["map"]];
                return array_map(fn ($map) => collect($map)->sortKeys(), $maps);'));
        }
    }

    public function testAWebRequestDropsOurAutoloaderAndSkipsNoOther(): void
    {
        $shop = self::needingAnArray($this->shop);
        // Only the loader right after ours can load the class at which ours is removed.
        $oneLoader = '$others = array_filter(spl_autoload_functions(), fn ($loader) => !$isOurs($loader));
            array_map("spl_autoload_unregister", $others);
            spl_autoload_register(function ($class) use ($others) {
                foreach ($others as $loader) {
                    class_exists($class, false) || interface_exists($class, false) || trait_exists($class, false)
                        || $loader($class);
                }
            });';
        $expected = ['isShared' => true, 'hasAutoloader' => false];
        $this->assertSame($expected, self::bootInARequest($shop, beforeCreation: $oneLoader));
        $shop->artisan('config:cache');
        $this->assertSame($expected, self::bootInARequest($shop));
    }

    public function testAWebRequestWorksWithWrappedAutoloaders(): void
    {
        $wrap = 'foreach (spl_autoload_functions() as $loader) {
            spl_autoload_unregister($loader);
            spl_autoload_register(fn ($class) => $loader($class));
        }';
        $this->assertTrue(self::bootInARequest(self::needingAnArray($this->shop), beforeCreation: $wrap)['isShared']);
    }

    public function testAnUnusualWebBootstrapGetsOurRepositoryFirst(): void
    {
        $shop = self::needingAnArray($this->shop);
        $cases = [
            '$app->make(Foundation\PackageManifest::class);',
            '$app->instance(Foundation\PackageManifest::class, new Foundation\PackageManifest(
                new Illuminate\Filesystem\Filesystem(), $app->basePath(), $app->getCachedPackagesPath()));',
            'class_exists(Foundation\ProviderRepository::class); $app->make(Foundation\PackageManifest::class);',
            'class Own extends Foundation\AliasLoader { function __construct() { $this->aliases = []; } }
                Own::getInstance();',
            '$app->bind(Bootstrap\RegisterFacades::class, fn () => new class {
                function bootstrap($app) { Illuminate\Support\Facades\Facade::setFacadeApplication($app); } });',
            '$app->afterLoadingEnvironment(fn () => $app->afterBootstrapping(Bootstrap\LoadConfiguration::class,
                fn () => $GLOBALS["kept"] = $app["config"]));',
            '$app->beforeBootstrapping(Bootstrap\RegisterProviders::class,
                fn () => $app->instance("config", new Illuminate\Config\Repository($app["config"]->all())));',
            '$app->make(Kernel::class)->bootstrap(); $app = require "bootstrap/app.php";',
        ];
        foreach ($cases as $code) {
            $this->assertTrue(self::bootInARequest($shop, afterCreation: $code)['isShared'], $code);
        }
    }

    public function testWithoutCacheConfigAnUnusedApplicationLeavesTheHookToTheNext(): void
    {
        $shop = self::needingAnArray($this->shop);
        $code = str_replace('$app = new', 'new Foundation\Application(); $app = new', $shop->read('bootstrap/app.php'));
        file_put_contents("$shop->path/bootstrap/app.php", $code);
        $this->assertTrue($shop->run('return app("held")() === config();'));
        $this->assertTrue(self::bootInARequest($shop, beforeCreation: 'putenv("CFGSTORE_CACHE_CONFIG");')['isShared']);
    }

    public function testDefaultsAreMergedWithoutTheStoreAfterASectionGetsItsFirstKey(): void
    {
        $this->assertSame([[], ['a' => 1], []], $this->shop->run('
            function mergeConfigFrom() { return config()->get("late", []); }
            $before = config("late", []);
            Cfgstore::put("late/a", 1);
            return [$before, config("late", []), mergeConfigFrom()];'));
    }

    public function testWithoutAHolderNobodyIsSearched(): void
    {
        $this->assertFalse($this->shop->run('return class_exists("Cfgstore\Laravel\ReplacedRepository", false);'));
    }

    /** @return array{isShared: bool, hasAutoloader: bool} The first says whether the holder has our repository. */
    private static function bootInARequest(Shop $shop, string $beforeCreation = '', string $afterCreation = ''): array
    {
        $script = "$shop->path/" . uniqid('boot') . '.php';
        file_put_contents($script, '<?php
            use Illuminate\{Contracts\Http\Kernel, Foundation, Foundation\Bootstrap};
            putenv("CFGSTORE_CACHE_CONFIG=1");
            require "vendor/autoload.php";
            $isOurs = fn ($loader) => str_contains(new ReflectionFunction($loader(...)), "before-providers.php");
            ' . $beforeCreation . '
            $app = require "bootstrap/app.php";
            ' . $afterCreation . '
            $app->make(Kernel::class)->bootstrap();
            echo json_encode([
                "isShared" => app("held")() === config(),
                "hasAutoloader" => array_filter(spl_autoload_functions(), $isOurs) !== [],
            ]);');
        return $shop->get('/', ['SCRIPT_FILENAME' => $script])->json();
    }

    /** Neither the autoloader nor the alias loader notices when the providers are registered. */
    private static function withoutHooks(Shop $shop): Shop
    {
        self::addToBootstrap($shop, 'class_exists(Foundation\ProviderRepository::class)');
        return self::addToBootstrap($shop, 'Foundation\AliasLoader::setInstance(null)');
    }

    /** The application cannot boot unless the kept repository's all() is an array. */
    private static function needingAnArray(Shop $shop): Shop
    {
        self::withEarlierProvider($shop);
        // Each application loads the configuration files again.
        rename("$shop->path/config/earlier.php", "$shop->path/earlier.php");
        return self::addToBootstrap($shop, 'require_once __DIR__ . "/../earlier.php";
            $app->booting(fn () => app("held")()->set("n", count(app("held")()->all())))');
    }

    private static function addToBootstrap(Shop $shop, string $statement): Shop
    {
        $code = str_replace('return $app;', "$statement; return \$app;", $shop->read('bootstrap/app.php'));
        file_put_contents("$shop->path/bootstrap/app.php", $code);
        return $shop;
    }

    /** Laravel registers the providers of its own namespace before all packages. */
    private static function withEarlierProvider(Shop $shop): Shop
    {
        file_put_contents("$shop->path/config/earlier.php", '<?php namespace Illuminate;
            class Earlier extends Support\ServiceProvider {
                public readonly Config\Repository $fixed;
                private Config\Repository $config;
                public function config() { return $this->config; }
                public function register() {
                    $this->fixed = $this->config = $config = $this->app["config"];
                    $config->set("earlier.set", "default");
                    $this->app->instance("held", fn () => $config);
                    $this->app->register(Session\SessionServiceProvider::class);
                    $this->app["session"]->extend("other", fn () => null);
                }
            }
            return [];');
        $providers = str_replace('App\Shop', 'Illuminate\Earlier::class, App\Shop', $shop->read('config/app.php'));
        file_put_contents("$shop->path/config/app.php", $providers);
        return $shop;
    }
}
