<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Process;
use Cfgstore\Tests\Support\Scratch;
use Cfgstore\Tests\Support\Store;
use PHPUnit\Framework\TestCase;

/** Follows the package's README in an empty application outside the checkout. */
final class ComposerTest extends TestCase
{
    private const ROOT = __DIR__ . '/../../../..';

    /**
     * @testWith [true]
     *           [false]
     */
    public function testComposerRequiresTheArchive(bool $hasExtension): void
    {
        $app = Scratch::folder('app');
        $store = new Store();
        $env = ($hasExtension ? $store->env() : Php::withoutExtension()) + [
            'COMPOSER_HOME' => Scratch::folder('composer'),
            'COMPOSER_CACHE_DIR' => Scratch::folder('composer'),
            'COMPOSER_ALLOW_SUPERUSER' => '1',
            'COMPOSER_DISABLE_NETWORK' => '1',
            'COMPOSER_NO_INTERACTION' => '1',
        ];
        $php = fn (string ...$arguments) => Php::start($arguments, $env, $app)->succeed();
        $run = fn (string $code) => $php('-r', "require 'vendor/autoload.php'; $code");
        $build = getenv('CFGSTORE_BUILD_DIR');
        $version = explode(' ', trim((new Process(["$build/cfgctl", '--version']))->succeed()))[1];
        (new Process([self::ROOT . '/scripts/composer-package.py', "$app/packages"]))->succeed();
        file_put_contents("$app/composer.json", '{"repositories": {"packagist": false}}');
        $readme = file_get_contents(self::ROOT . '/docs/code/composer.md');
        $this->assertSame(2, preg_match_all('/^    composer (.+)$/m', $readme, $commands));

        foreach ([...$commands[1], 'dump-autoload --optimize --strict-psr'] as $command) {
            $php('-d', 'extension=zip', '/usr/bin/composer', ...explode(' ', $command));
        }

        $installed = "$app/vendor/cfgstore/cfgstore";
        $this->assertSame($version, $run('echo Composer\InstalledVersions::getPrettyVersion("cfgstore/cfgstore");'));
        $this->assertFileExists("$installed/stubs/cfgstore.php");
        $this->assertFileExists("$installed/LICENSE-MIT");
        $this->assertDirectoryDoesNotExist("$installed/tests");
        preg_match_all('/\]\(([^)#]+)/', file_get_contents("$installed/README.md"), $links);
        foreach ($links[1] as $link) {
            $this->assertFileExists("$installed/$link");
        }
        preg_match('/```php\n(.*?)```/s', $readme, $example);
        $this->assertSame("6543\nnone\n", $run($example[1]));
        if ($hasExtension) {
            $store->put('/shop/name', 'real');
            $this->assertSame('real', $run('echo Cfgstore\Connection::open(["prefix" => "/shop/"])->get("name");'));
            $store->stop();
        }
    }
}
