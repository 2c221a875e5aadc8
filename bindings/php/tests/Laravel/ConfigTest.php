<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Laravel;

use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Process;
use Cfgstore\Tests\Support\Scratch;

final class ConfigTest extends ShopTestCase
{
    public function testAPutShowsAtTheNextRequestWithAndWithoutTheCache(): void
    {
        $this->assertSame(['colour' => 'blue', 'font' => 'serif'], $this->shop->get()->json());
        $this->store->put('/shop/prod/shop/theme/colour', 'red');
        $this->assertSame(['colour' => 'red', 'font' => 'serif'], $this->shop->get()->json());

        $this->shop->artisan('config:cache');
        unlink("{$this->shop->path}/.env");
        $this->store->put('/shop/prod/shop/theme/colour', 'green');
        $this->assertSame('green', $this->shop->config('shop.theme.colour'));
        $this->store->cfgctl('del', '/shop/prod/shop/theme/colour');
        $this->assertSame('blue', $this->shop->config('shop.theme.colour'));
    }

    public function testARequestKeepsItsRevisionThroughItsOwnWriteAndASynchronousJob(): void
    {
        $this->store->put('/shop/prod/mail/from', 'old');
        $this->assertSame(['old', 'new'], $this->shop->get('/write')->json());
        $this->assertSame('new', $this->shop->config('mail.from'));
    }

    public function testNoStoredValueReachesTheCacheFile(): void
    {
        $this->store->put('/shop/prod/shop', ['payment' => ['api_key' => 'stored-1']]);
        $this->store->put('/shop/prod/widget/theme/colour', 'stored-2');
        $widget = ['size' => 1, 'theme' => ['colour' => 'stored-2', 'font' => 'mono']];
        $this->assertSame($widget, $this->shop->config('widget'));

        $ways = [
            fn () => $this->shop->artisan('config:cache'),
            fn () => $this->shop->artisan('config:cac'),
            fn () => $this->shop->artisan('optimize'),
            fn () => $this->assertSame(
                'stored-1',
                $this->shop->run('Artisan::call("config:cache"); return config("shop.payment.api_key");'),
            ),
        ];
        foreach ($ways as $cache) {
            $cache();
            $this->assertStringContainsString("'early' =>", $this->shop->read('bootstrap/cache/config.php'));
            $this->assertStringNotContainsString('stored-', $this->shop->read('bootstrap/cache/config.php'));
            $live = $this->shop->run('return [config("widget"), config("copy.late")];');
            $this->assertSame([$widget, 'stored-1'], $live);
            array_map(unlink(...), glob("{$this->shop->path}/bootstrap/cache/{config,routes}*", GLOB_BRACE));
        }
    }

    public function testCachingNamesTheFilesThatReadTheStore(): void
    {
        $this->shop->writeConfig('a', '[cfgstore_get("/a", 1)]');
        $this->shop->writeConfig('b', '[(new \Cfgstore\Client())->get("/b", 1)]');
        $this->shop->writeConfig('c', '[/* cfgstore_get("/c") */ \Cfgstore\Client::class]');
        preg_match_all('/(\w+)\.php reads the store/', $this->shop->artisan('optimize'), $found);
        $this->assertSame(['a', 'b'], $found[1]);
    }

    public function testSealedValuesAreLiveAndOnlyTheirSectionNeedsTheKeyring(): void
    {
        $ini = Scratch::folder();
        $this->shop->env['PHP_INI_SCAN_DIR'] .= ":$ini";
        foreach ([$keyring = "$ini/right", "$ini/wrong"] as $file) {
            $this->store->cfgctl('--keyring', $file, 'keys', 'new', '--pattern', '/shop/prod/shopping/*');
        }
        file_put_contents("$ini/keyring.ini", "cfgstore.keyring=$ini/wrong\n");
        $this->store->cfgctl('--keyring', $keyring, 'put', '/shop/prod/shopping/token', '"sealed-1"');
        $this->store->put('/shop/prod/shop/theme/colour', 'red');
        $this->assertSame('red', $this->shop->config('shop.theme.colour'));
        $this->assertSame(500, $this->shop->get('/config?key=shopping.token')->status);
        $this->assertStringContainsString('SealedException', $this->shop->read('storage/logs/laravel.log'));

        file_put_contents("$ini/keyring.ini", "cfgstore.keyring=$keyring\n");
        $this->shop->artisan('config:cache');
        $this->assertSame('sealed-1', $this->shop->run('return config("shopping.token");'));
        $this->assertStringNotContainsString('sealed-1', $this->shop->read('bootstrap/cache/config.php'));
    }

    public function testWithoutAKeyringASealedDocumentGivesNoValueOfTheFile(): void
    {
        file_put_contents("{$this->shop->path}/config/mail.php", '<?php return ["from" => ["address" => "file"]];');
        $this->store->cfgctl('put', '/shop/prod/mail/from', '{"$sealed":"v1.k.AAAA.AAAA"}');
        $this->store->put('/shop/prod/mail/name', 'plain');
        $this->store->cfgctl('put', '/shop/prod/mail/token', '{"$sealed":"v1.k.AAAA.AAAA"}');
        $this->assertSame(['sealed', 'sealed', 'sealed', 'sealed', 'sealed', 'plain'], $this->shop->run('
            return array_map(function ($key) {
                try { return config($key, ""); } catch (\Cfgstore\Exception\SealedException) { return "sealed"; }
            }, ["mail.from.address", "mail.from.other", "mail.from", "mail.token", "mail", "mail.name"]);'));
    }

    public function testDefaultsOfAPackageDoNotHideLaterChanges(): void
    {
        $this->store->put('/shop/prod/widget/size', 2);
        $this->assertSame([2, 3, 1], $this->shop->run('
            $sizes = [config("widget.size")];
            Cfgstore::put("widget/size", 3);
            $sizes[] = Config::get("widget.size");
            Cfgstore::delete("widget/size");
            return [...$sizes, config("widget.size")];'));
    }

    public function testLayers(): void
    {
        $this->store->put('/shop/base/shop', ['theme' => ['colour' => 'base', 'font' => 'base']]);
        $this->store->put('/shop/prod/shop', ['theme' => ['colour' => 'prod']]);
        $layers = 'CFGSTORE_LAYERS=/shop/prod/,/shop/base/';
        $shop = new Shop($this->shop->env, $layers);
        $this->assertSame(['colour' => 'prod', 'font' => 'serif'], $shop->run('return config("shop.theme");'));
        $shop = new Shop($this->shop->env, "$layers\nCFGSTORE_MERGE=true");
        $shop->artisan('config:cache');
        $this->assertSame(['colour' => 'prod', 'font' => 'base'], $shop->get()->json());

        $nested = (new Shop($this->shop->env, 'CFGSTORE_LAYERS=/shop/prod/,/shop/'))->start('env');
        $this->assertSame(1, $nested->wait());
        $this->assertStringContainsString('layer', $nested->output());
    }

    public function testServesTheLastValuesWhileTheStoreIsDown(): void
    {
        $this->store->put('/shop/prod/shop/theme/colour', 'red');
        $this->store->stop();
        $shop = new Shop($this->store->env(autostart: false), "CFGSTORE_PREFIX=/shop/prod/\nCFGSTORE_MAINTENANCE=true");
        $this->assertSame('red', $shop->config('shop.theme.colour'));
        $this->assertFileDoesNotExist("{$this->store->dataDir}/cfgstore.sock");
    }

    /**
     * @testWith [true, "cfgstored"]
     *           [false, "extension=cfgstore.so"]
     */
    public function testWithoutAStoreTheErrorSaysWhatToDoAndInstallingWorks(bool $extension, string $advice): void
    {
        $env = ($extension ? [] : Php::withoutExtension()) + $this->store->env(autostart: false);
        $shop = new Shop($env, "CFGSTORE_PREFIX=/shop/prod/\nCFGSTORE_MAINTENANCE=true");
        $composer = ['composer', 'install', '--no-interaction'];
        $env += ['COMPOSER_ALLOW_SUPERUSER' => '1', 'COMPOSER_HOME' => Scratch::folder()];
        $env += ['PHP_BINARY' => getenv('CFGSTORE_PHP')];
        $this->assertStringContainsString('cfgstore/cfgstore', (new Process($composer, $env, $shop->path))->succeed());
        $shop->artisan('config:cache');

        $response = $shop->get();
        $this->assertSame([500, ''], [$response->status, $response->errors]);
        $this->assertSame(1, substr_count($response->body, '</html>'));
        $this->assertSame(1, substr_count($log = $shop->read('storage/logs/laravel.log'), '.ERROR: '));
        $this->assertStringContainsString($advice, strtok($log, "\n"));
        $this->assertStringContainsString('set CFGSTORE_FAKE', $log);
        $this->assertSame(1, ($command = $shop->start('env'))->wait(), $command->output());
        $this->assertStringContainsString('CFGSTORE_FAKE', $command->output());
        $shop->artisan('config:clear');
    }

    public function testDiscoveryAndAnApplicationWithoutTheSettingStartNoStore(): void
    {
        $this->shop->artisan('package:discover');
        $this->assertSame('blue', (new Shop($this->shop->env, ''))->run('return config("shop.theme.colour");'));
        $this->assertSame([], glob("{$this->store->dataDir}/*"));
    }

    public function testOneLineSwapsInTheFake(): void
    {
        $shop = new Shop(Php::withoutExtension(), 'CACHE_STORE=cfgstore');
        $this->assertSame(['red', 'green', true, [true, false], 'set', 'blue'], $shop->run('
            $fake = Cfgstore::fake(["shop/theme/colour" => "red"]);
            $seen = [Config::get("shop.theme.colour")];
            Cfgstore::put("shop/theme/colour", "green");
            $seen[] = config("shop.theme.colour");
            $seen[] = app(\Cfgstore\ClientInterface::class) === $fake
                && app(\Cfgstore\ExtendedClientInterface::class) === $fake
                && app(\Cfgstore\ExtendedReaderInterface::class) === $fake;
            $seen[] = [Cache::lock("a", 60)->get(), Cache::lock("a", 60)->get()];
            config(["shop.theme.font" => "set"]);
            Cfgstore::fake(["shop/theme/font" => "stored"]);
            return [...$seen, config("shop.theme.font"), config("shop.theme.colour")];'));
    }

    public function testADirectoryTakesThePlaceOfTheStore(): void
    {
        $directory = Scratch::folder();
        file_put_contents("$directory/shop.json", '{"theme": {"colour": "red"}}');
        $shop = new Shop(Php::withoutExtension(), "CFGSTORE_PREFIX=/shop/prod/\nCFGSTORE_FAKE=$directory");
        $this->assertSame('red', $shop->config('shop.theme.colour'));
    }

    public function testTheDemo(): void
    {
        $output = (new Process([Shop::EXAMPLE . '/demo.sh']))->succeed();
        $this->assertMatchesRegularExpression('/"blue".*status 200.*"red".*status 200.*status 503/s', $output);
        $this->assertSame(1, substr_count($output, 'Built the report in "red".'));
    }
}
