<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Process;
use Cfgstore\Tests\Support\Scratch;
use PHPUnit\Framework\TestCase;

/** Debian 12 has psr/simple-cache 1 and Monolog 2. Version 3 of both comes with Debian 13's Laravel. */
final class LibraryVersionsTest extends TestCase
{
    private const OLD = '/usr/share/php';

    private static string $new;

    public static function setUpBeforeClass(): void
    {
        $script = __DIR__ . '/../../../../scripts/fetch/get-framework.sh';
        $output = (new Process([$script, 'laravel', 'trixie']))->succeed();
        self::$new = array_slice(explode("\n", trim($output)), -1)[0] . '/usr/share/php';
    }

    public function testTheCacheImplementsEveryVersionOfItsInterface(): void
    {
        // No Debian suite has version 2, which is version 3 without return types.
        $second = Scratch::copy(self::$new . '/Psr/SimpleCache');
        $interface = "$second/CacheInterface.php";
        file_put_contents($interface, preg_replace('/\): \w+;/', ');', file_get_contents($interface)));
        $versions = [self::OLD . '/Psr/SimpleCache' => '/', $second => 'string/'];
        $versions[self::$new . '/Psr/SimpleCache'] = 'string/mixed';

        foreach ($versions as $folder => $types) {
            $output = Php::code("require '$folder/autoload.php';" . <<<'PHP'
                $get = new ReflectionMethod(Psr\SimpleCache\CacheInterface::class, 'get');
                $cache = new Cfgstore\Cache\SimpleCache(new Cfgstore\Fake\FakeClient());
                $cache->set('k', 'value', 3600);
                try {
                    $cache->get('{');
                } catch (Psr\SimpleCache\InvalidArgumentException) {
                    echo $get->getParameters()[0]->getType(), '/', $get->getReturnType(), ' ', $cache->get('k');
                }
                PHP, Php::withoutExtension())->succeed();
            $this->assertSame("$types value", $output);
        }
    }

    public function testTheProcessorAddsTheRevisionAndSurvivesAnOutage(): void
    {
        foreach ([2 => self::OLD, 3 => self::$new] as $version => $folder) {
            $output = Php::code("set_include_path('$folder'); require 'Monolog/autoload.php';" . <<<'PHP'
                $handler = new Monolog\Handler\StreamHandler('php://stdout');
                $handler->setFormatter(new Monolog\Formatter\LineFormatter('%message% %extra%;'));
                $fake = new Cfgstore\Fake\FakeClient();
                $view = $fake->view();
                $fake->put('k', 1);
                $socket = 'unix://' . getenv('CFGSTORE_TEST_DIR') . '/none.sock';
                $missing = new Cfgstore\Client(endpoints: $socket, timeout: 0.1);
                foreach ([$fake, fn () => $view, $missing] as $reader) {
                    $logger = new Monolog\Logger('test', [$handler], [new Cfgstore\Monolog\RevisionProcessor($reader)]);
                    $logger->info('v' . Monolog\Logger::API);
                }
                PHP)->succeed();
            $expected = 'V {"cfgstore.revision":2};V {"cfgstore.revision":1};V [];';
            $this->assertSame(str_replace('V', "v$version", $expected), $output);
        }
    }
}
