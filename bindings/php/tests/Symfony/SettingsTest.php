<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony;

use Cfgstore\Exception;
use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Process;
use Cfgstore\Tests\Support\Scratch;
use Symfony\Component\DependencyInjection\Exception\EnvNotFoundException;

/** The bundle's settings, its environment variables and its reading service. */
final class SettingsTest extends ShopTestCase
{
    public function testVariablesNameKeysAndPathsAndKeepTheirTypes(): void
    {
        $this->assertSame([
            'path' => 5432, 'dots' => 'a', 'document' => ['a', 'b'], 'slash' => 500,
            'dash' => '100%sure%@example.org', 'cast' => '5432', 'int' => 12, 'bool' => false,
            'inside' => 'db:5432?password=' . Shop::PASSWORD, 'default' => 7, 'default_null' => null,
        ], $this->shop->run('return $container->get("variables")->getArrayCopy();'));
    }

    public function testAMissingVariableNamesItsKey(): void
    {
        [$class, $message] = $this->shop->run('
            try { $container->get("missing"); }
            catch (Exception $error) { return [$error::class, $error->getMessage()]; }
        ');
        $this->assertSame(EnvNotFoundException::class, $class);
        $this->assertStringContainsString('"payment/nothing.here", which is not in the store', $message);
    }

    public function testNoStoredValueReachesTheCache(): void
    {
        $this->shop->console('cache:clear')->succeed();
        $this->assertSame(5432, $this->shop->run('$page("/"); return $container->get("variables")["path"];'));

        $search = fn (string $text) => (new Process(['grep', '-rqF', $text, $this->shop->env['APP_VAR_DIR']]))->wait();
        $this->assertSame(0, $search('cfgstore:database:password'));
        $this->assertSame(1, $search(Shop::PASSWORD));
        $this->assertSame(1, $search('Corner shop'));
    }

    public function testACompilerPassCannotReadAValue(): void
    {
        $message = $this->shop->run('
            $builder = new Symfony\Component\DependencyInjection\ContainerBuilder();
            $builder->register("request_stack", Symfony\Component\HttpFoundation\RequestStack::class);
            $extension = $kernel->getBundle("CfgstoreBundle")->getContainerExtension();
            $extension->load([["prefix" => "/shop/prod/"]], $builder);
            $builder->setParameter("password", "%env(cfgstore:database:password)%");
            try { $builder->compile(true); } catch (Exception $error) { return $error->getMessage(); }
        ');
        $this->assertStringContainsString('cannot be read while the container is compiled', $message);
    }

    public function testTheServiceReadsLikeAClient(): void
    {
        $this->assertSame([
            'red', 5432, 5432, false, ['a', 'b'], '1', true, 1, ['payment/limits' => ['max' => 500]],
            ['limits' => ['max' => 500]], null, null, 3, Exception\KeyNotFoundException::class,
            Exception\TypeException::class,
        ], $this->shop->run('
            $config = $container->get("cfgstore.config");
            $error = function ($read) { try { $read(); } catch (Exception $error) { return $error::class; } };
            return [
                $config->getString("shop.theme.colour"), $config->getInt("database.port"),
                $config->getFloat("database.port"), $config->getBool("database.tls"),
                $config->getArray("database.replicas"), $config->getBytes("n"), $config->has("mail"),
                $config->entry("n")->value, $config->all("payment/"), $config->tree("payment/"),
                $config->get("none", null), $config->getInt("none", null), $config->get(default: 3, key: "none"),
                $error(fn () => $config->get("none")), $error(fn () => $config->getInt("shop.name")),
            ];
        '));
    }

    public function testLayersAreMerged(): void
    {
        self::$host->put('/shop/eu/shop', ['theme' => ['colour' => 'green']]);
        $shop = $this->shopWith(['APP_LAYERS' => '/shop/eu/,/shop/prod/']);
        $this->assertSame(['name' => 'Corner shop', 'colour' => 'green'], $shop->run('return $page("/");'));
    }

    public function testNestedLayersAreRefused(): void
    {
        $class = $this->shopWith(['APP_LAYERS' => '/shop/prod/,/shop/'])->run('
            try { $container->get("cfgstore.config")->get("n"); } catch (Exception $error) { return $error::class; }
        ');
        $this->assertSame(Exception\InvalidArgumentException::class, $class);
    }

    /**
     * @testWith ["layers: [/a/b/, /a/]", "lies inside"]
     *           ["prefix: /a/, layers: [/b/]", "both set"]
     */
    public function testInvalidSettingsFailTheWarmUp(string $settings, string $message): void
    {
        file_put_contents($file = Scratch::folder() . '/settings.yaml', "cfgstore: { $settings }");
        $env = ['APP_SETTINGS' => $file, 'APP_VAR_DIR' => Scratch::folder()] + Php::withoutExtension();
        $command = $this->shopWith($env)->console('cache:warmup');
        $this->assertNotSame(0, $command->wait());
        $this->assertStringContainsString($message, preg_replace('/\s+/', ' ', $command->output()));
    }

    public function testOneVariableRunsCommandsAndPagesOnExportedValues(): void
    {
        self::$host->cfgctl('export', '--prefix', '/shop/prod/', '--output', $values = Scratch::folder());
        $relative = str_repeat('../', substr_count(realpath(Shop::EXAMPLE), '/')) . $values;
        $shop = $this->shopWith(['CFGSTORE_FAKE' => $relative] + Php::withoutExtension());
        $shop->console('about')->succeed();
        $lock = '$container->get("locks.expiring")->createLock("a", 600, false)->acquire()';
        $this->assertSame(['red', true], $shop->run("return [\$page('/')['colour'], $lock];"));
        $this->assertFalse($shop->run("return $lock;"));
    }

    public function testAHostWithoutEndpointsIsRefusedOrLogged(): void
    {
        $read = 'try { cfgstore_get("n", 0); return ini_get("cfgstore.require_endpoints"); }
            catch (Exception $error) { return $error->getMessage(); }';
        $this->assertSame('warn', $this->shop->run($read));
        // Symfony's Dotenv sets only this array.
        $reboot = '$_ENV["CFGSTORE_REQUIRE_ENDPOINTS"] = "%s"; $kernel->reboot(null);';
        $refusal = $this->shop->run(sprintf($reboot, 'true') . sprintf($reboot, 'false') . $read);
        $this->assertStringContainsString('needs the shared store', $refusal);
    }

    public function testTheFakeNeedsNoExtension(): void
    {
        // The example's environment "test" sets `fake`. Where it exists, framework.semaphore is tested along with it.
        $settings = Scratch::folder() . '/settings.php';
        file_put_contents($settings, '<?php if (Symfony\Component\HttpKernel\Kernel::MAJOR_VERSION > 5) {
            $container->loadFromExtension("framework", ["semaphore" => "cfgstore://"]);
        }');
        $shop = $this->shopWith(['APP_ENV' => 'test', 'APP_SETTINGS' => $settings] + Php::withoutExtension());
        $this->assertSame([false, 'grey', 'pink', true, false, true, false, true, false], $shop->run('
            $seen = [extension_loaded("cfgstore"), $page("/")["colour"]];
            $container->get("cfgstore.client")->set("shop.theme.colour", "pink");
            $seen[] = $page("/")["colour"];
            $locks = [];
            foreach (["locks", "locks", "locks.expiring", "locks.expiring"] as $factory) {
                $locks[] = $container->get($factory)->createLock("a");
            }
            $locks[] = $container->get("semaphores")->createSemaphore("a", 3, 2);
            $locks[] = $container->get("semaphores")->createSemaphore("a", 3, 2);
            return [...$seen, ...array_map(fn ($lock) => $lock->acquire(), $locks)];
        '));
    }
}
