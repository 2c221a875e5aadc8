<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Process;
use PHPUnit\Framework\TestCase;

final class PolyfillTest extends TestCase
{
    private const ROOT = __DIR__ . '/../../../..';

    public function testTheGeneratedFilesAreCurrent(): void
    {
        $script = self::ROOT . '/scripts/generate/php-package-files.py';
        $this->assertSame('', (new Process([$script, '--check']))->succeed());
    }

    public function testPolyfillAndStubsTogetherMatchTheExtension(): void
    {
        $package = var_export(dirname(__DIR__, 2), true);
        $describe = 'require ' . var_export(self::ROOT . '/php-ext/tests/describe.inc', true) . ';';
        $load = "require $package . '/autoload.php'; require $package . '/stubs/cfgstore.php';
            foreach (glob($package . '/polyfill/{,*/}*.php', GLOB_BRACE) as \$file) { require_once \$file; }";

        $ofExtension = Php::start(['-r', $describe])->succeed();
        $ofPackage = Php::start(['-r', $load . $describe], Php::withoutExtension())->succeed();

        $this->assertStringContainsString('interface Cfgstore\ClientInterface', $ofExtension);
        // Only an internal function can have an optional parameter without a default.
        $this->assertSame(str_replace('= UNKNOWN', '= NULL', $ofExtension), $ofPackage);
    }

    public function testWithoutTheExtensionNothingPretendsToBeIt(): void
    {
        $output = Php::code(<<<'PHP'
            echo json_encode([class_exists(Cfgstore\Client::class), function_exists('cfgstore_get')]);
            try {
                Cfgstore\Connection::open(['fake' => '']);
            } catch (Cfgstore\Exception\UnavailableException $error) {
                echo $error->getMessage();
            }
            PHP, Php::withoutExtension())->succeed();

        $this->assertStringStartsWith('[false,false]The PHP extension cfgstore is not loaded. Install it', $output);
    }

    public function testAnExtensionBeforeTheOldestSupportedOneIsRefused(): void
    {
        $code = <<<'PHP'
            function phpversion() { return $GLOBALS['argv'][2]; }
            require $argv[1];
            try {
                echo Cfgstore\Connection::open([])::class;
            } catch (Cfgstore\Exception\UnavailableException $error) {
                echo $error->getMessage();
            }
            PHP;
        $arguments = ['-d', 'disable_functions=phpversion', '-r', $code, __DIR__ . '/../../autoload.php'];
        $open = fn (string $version) => Php::start([...$arguments, $version])->succeed();

        $this->assertStringContainsString('has version 0.5.0, and this package needs 0.6.0', $open('0.5.0'));
        $this->assertSame(['Cfgstore\Client', 'Cfgstore\Client'], [$open('0.6.0'), $open('0.10.0')]);
    }

    public function testTheFakeReturnsTheExtensionsClassesWithAndWithoutIt(): void
    {
        $code = <<<'PHP'
            $fake = new Cfgstore\Fake\FakeClient(['a' => 1]);
            $change = $fake->subscribe(fromRevision: 1)->next();
            echo $fake->entry('a')::class, ' ', $change::class, ' ', $change->type->name, ' ';
            try {
                $held = $fake->lock('l');
                $fake->lock('l');
            } catch (Cfgstore\Exception\TimeoutException $error) {
                echo json_encode([$error->isRetryable(), $error->mayHaveHappened()]);
            }
            PHP;
        foreach ([[], Php::withoutExtension()] as $env) {
            $this->assertSame('Cfgstore\Entry Cfgstore\Change Put [true,false]', Php::code($code, $env)->succeed());
        }
    }
}
