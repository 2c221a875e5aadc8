<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Laravel;

use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Store;

final class SettingsTest extends ShopTestCase
{
    /**
     * @testWith ["CFGSTORE_PREFIX=/shop/prod", "must end with a slash"]
     *           ["CFGSTORE_LAYERS=/shop/prod/,/shop/base", "must end with a slash"]
     *           ["CFGSTORE_PREFIX=/a/\nCFGSTORE_LAYERS=/b/", "both set"]
     *           ["CFGSTORE_LAYERS=/a/,/b/\nCACHE_STORE=cfgstore", "CFGSTORE_STATE_PREFIX"]
     */
    public function testAMistakeFailsTheCachingOfTheConfiguration(string $settings, string $message): void
    {
        $shop = new Shop(Php::withoutExtension(), $settings);
        $this->assertSame(1, ($command = $shop->start('config:cache'))->wait());
        $this->assertStringContainsString($message, $shop->read('storage/logs/laravel.log'), $command->output());
        $this->assertFileDoesNotExist("$shop->path/bootstrap/cache/config.php");
    }

    public function testAMistakeFailsAPageButNotAnInstallation(): void
    {
        $shop = new Shop($this->shop->env, 'CFGSTORE_PREFIX=/shop/prod');
        $response = $shop->get();
        $this->assertSame([500, ''], [$response->status, $response->errors]);
        $this->assertStringContainsString('must end with a slash', $shop->read('storage/logs/laravel.log'));
        $shop->artisan('package:discover');
    }

    public function testHarmlessCommandsNeedNoExtension(): void
    {
        $shop = new Shop(Php::withoutExtension());
        $shop->writeConfig('view', '["paths" => [base_path("app")], "compiled" => storage_path("framework/views")]');
        $lines = ['list', '--version', 'optimize:clear', 'make:model Order', '--env local view:cache', 'event:cache'];
        foreach ($lines as $line) {
            $this->assertSame(0, ($command = $shop->start(...explode(' ', $line)))->wait(), $command->output());
        }
        // The example has no test runner.
        ($test = $shop->start('test'))->wait();
        $this->assertStringContainsString('Command "test" is not defined', $test->output());
        $this->assertSame([1, 1], [$shop->start('route:cache')->wait(), $shop->start('migrate', '--force')->wait()]);
    }

    public function testHarmlessCommandsUseAStoreOrAFakeIfThereIsOne(): void
    {
        $this->store->put('/shop/prod/view/compiled', "{$this->shop->path}/stored");
        $faked = new Shop(Php::withoutExtension(), 'CFGSTORE_FAKE=values');
        mkdir("$faked->path/values");
        file_put_contents("$faked->path/values/view.json", json_encode(['compiled' => "$faked->path/stored"]));
        foreach ([$this->shop, $faked] as $shop) {
            mkdir("$shop->path/stored");
            touch("$shop->path/stored/page.php");
            $shop->artisan('view:clear');
            $this->assertFileDoesNotExist("$shop->path/stored/page.php");
        }
    }

    public function testFalseIsNoFake(): void
    {
        $shop = new Shop(Php::withoutExtension(), 'CFGSTORE_FAKE=false');
        $this->assertSame('blue', $shop->run('return config("shop.theme.colour");'));
    }

    public function testPathsAreRelativeToTheApplication(): void
    {
        $settings = "CFGSTORE_FAKE=values\nCFGSTORE_FAKE_FILE=storage/fake\nCFGSTORE_MAINTENANCE=true";
        $shop = new Shop(Php::withoutExtension(), $settings);
        mkdir("$shop->path/values");
        file_put_contents("$shop->path/values/shop.json", '{"theme": {"colour": "red"}}');
        $this->assertSame('red', $shop->config('shop.theme.colour'));
        $shop->artisan('down');
        $this->assertSame(503, $shop->get()->status);
    }

    public function testOneSettingRunsEveryCommandOnExportedValues(): void
    {
        $this->store->put('/shop/prod/shop/theme/colour', 'red');
        $settings = "CFGSTORE_PREFIX=/shop/prod/\nCACHE_STORE=cfgstore\nCFGSTORE_MAINTENANCE=true\n";
        $shop = new Shop(Php::withoutExtension(), "{$settings}CFGSTORE_REQUIRE_ENDPOINTS=true\nCFGSTORE_FAKE=values");
        $this->store->cfgctl('export', '--prefix', '/shop/prod/', '--output', "$shop->path/values");
        foreach (['route:cache', 'schedule:run', 'cache:clear', 'config:cache', 'down'] as $command) {
            $shop->artisan($command);
        }
        $this->assertSame(503, $shop->get()->status);
        $shop->artisan('up');
        $this->assertSame('red', $shop->config('shop.theme.colour'));
        $shop->artisan('config:clear');
        $shop->run('Cache::put("a", 1, 600);');
        $this->assertSame(1, $shop->run('return Cache::get("a");'));
        $shop->env['APP_ENV'] = 'testing';
        $this->assertSame(['red', null], $shop->run('return [config("shop.theme.colour"), Cache::get("a")];'));
    }

    public function testAHostWithoutEndpointsIsRefusedOrLogged(): void
    {
        $host = new Store();
        $shop = new Shop($host->env(), "CFGSTORE_PREFIX=/shop/prod/\nCFGSTORE_REQUIRE_ENDPOINTS=true");
        $shop->artisan('config:cache');
        $this->assertSame(500, $shop->get()->status);
        $this->assertStringContainsString('needs the shared store', $shop->read('storage/logs/laravel.log'));
        $this->assertSame([], glob("$host->dataDir/*"));
        $setting = 'cfgstore_get("a", 0); return ini_get("cfgstore.require_endpoints");';
        $this->assertSame('warn', (new Shop($host->env()))->run($setting));
        $this->assertStringContainsString('private to this host', file_get_contents("$host->dataDir/cfgstored.log"));
        $this->assertSame('auto', (new Shop(['APP_ENV' => 'local'] + $host->env()))->run($setting));
    }

    /**
     * PHPUnit turns "true" into "1".
     *
     * @testWith [true, "1"]
     *           [false, "true"]
     */
    public function testOneSettingIsolatesTests(bool $extension, string $value): void
    {
        $env = ['CFGSTORE_FAKE' => $value] + ($extension ? [] : Php::withoutExtension()) + $this->shop->env;
        $settings = "CFGSTORE_PREFIX=/shop/prod/\nCACHE_STORE=cfgstore\nCFGSTORE_MAINTENANCE=true\n";
        $shop = new Shop($env, "{$settings}CFGSTORE_FAKE_FILE=shared");
        $this->assertSame([200, 1, null], $shop->run('
            Cache::put("a", 1, 60);
            $page = app(Illuminate\Contracts\Http\Kernel::class)->handle(Illuminate\Http\Request::create("/"));
            $seen = [$page->getStatusCode(), Cache::get("a")];
            Cfgstore::advance(61);
            return [...$seen, Cache::get("a")];'));
        $this->assertSame([], glob("{$this->store->dataDir}/*"));
        $this->assertFileDoesNotExist("$shop->path/shared");
    }

    public function testTheFakesClockEndsLocksAndValues(): void
    {
        $this->assertSame([false, 1, true, null], (new Shop($this->shop->env, 'CACHE_STORE=cfgstore'))->run('
            $fake = Cfgstore::fake();
            Cache::lock("q", 600)->get();
            Cache::put("c", 1, 600);
            $seen = [Cache::lock("q", 600)->get(), Cache::get("c")];
            $fake->advance(601);
            return [...$seen, Cache::lock("q", 600)->get(), Cache::get("c")];'));
    }

    public function testCacheStoresWithDifferentPrefixesShareNothing(): void
    {
        $this->shop->writeConfig('cache', '["default" => "cfgstore", "prefix" => "t", "stores" => [
            "a" => ["driver" => "cfgstore", "prefix" => "t1"], "b" => ["driver" => "cfgstore", "prefix" => ""],
        ]]');
        $this->assertSame([['t', true], ['t1', true], ['', true], [null, 1, null]], $this->shop->run('
            $stores = [Cache::store(), Cache::store("a"), Cache::store("b")];
            foreach ($stores as $i => $cache) {
                $cache->put("k", $i, 600);
                $seen[] = [$cache->getPrefix(), $cache->lock("l", 600)->get()];
            }
            $stores[0]->flush();
            $stores[2]->flush();
            return [...$seen, array_map(fn ($cache) => $cache->get("k"), $stores)];'));
    }

    public function testStateLeavesNoHistory(): void
    {
        $shop = new Shop($this->shop->env, "CFGSTORE_PREFIX=/a/\nCACHE_STORE=cfgstore\nCFGSTORE_MAINTENANCE=true");
        $shop->artisan('down', '--secret=open-sesame');
        $this->assertSame(4, $shop->run('
            Cache::forever("token", "secret");
            Cache::increment("n");
            Cache::increment("n");
            Cache::lock("l")->get();
            $count = count(app(\Cfgstore\Laravel\Source::class)->state()->all());
            Cache::forget("token");
            Artisan::call("up");
            return $count;'));
        $this->assertSame([], $this->store->client()->history('/a.state/', prefix: true));
    }

    public function testMaintenanceModeOutlivesARestartOfTheStore(): void
    {
        $shop = new Shop($this->shop->env, "CFGSTORE_PREFIX=/a/\nCFGSTORE_MAINTENANCE=true");
        $shop->artisan('down');
        $this->store->stop();
        $this->assertTrue($shop->run('Cfgstore::put("n", 1); return app()->isDownForMaintenance();'));
    }
}
