<?php

declare(strict_types=1);

namespace Cfgstore\Tests\WordPress;

use Cfgstore\Tests\Support\{Fpm, Php, Response, Scratch, Store};
use PHPUnit\Framework\TestCase;

/** What happens in wp-config.php, before WordPress loads. */
final class WpConfigTest extends TestCase
{
    public function testWithoutTheExtensionTheLogSaysHowToGetIt(): void
    {
        $response = self::request(Php::withoutExtension(), "Config::load('/blog/');");
        $this->assertFailure('/UnavailableException.*extension=cfgstore\.so/', $response);
    }

    public function testWithoutAStoreTheLogSaysHowToStartOne(): void
    {
        $response = self::request((new Store())->env(autostart: false), "Config::load('/blog/');");
        $this->assertFailure('/UnavailableException.*start/i', $response);
    }

    public function testWithANewStoreTheLogSaysWhichKeysAreMissing(): void
    {
        $env = (new Store())->env();
        $response = self::request($env, "Config::load('/blog/');");
        $this->assertFailure('#KeyNotFoundException.*"/blog/constants/".*cfgctl apply#', $response);
        $response = self::request($env, "define('DB_NAME', 'own'); Config::load('/blog/'); echo DB_NAME;");
        $this->assertSame('own', $response->body);
    }

    public function testThePageWorksWithAStockFile(): void
    {
        $page = file_get_contents(__DIR__ . '/../../../../docs/env/wordpress.md');
        $store = new Store();
        preg_match_all('/^ +cfgctl put (\S+) \'?(.*?)\'?$/m', $page, $puts, PREG_SET_ORDER);
        array_map(fn (array $put) => $store->cfgctl('put', $put[1], $put[2]), $puts);

        $file = file_get_contents(getenv('CFGSTORE_FRAMEWORK') . '/usr/share/wordpress/wp-config-sample.php');
        preg_match('/delete.*?`(define\(.*?)`.*?```php\n(.*?)```/s', $page, $edit);
        $lines = str_replace('/path/to/the/package', __DIR__ . '/../..', $edit[2]);
        $file = str_replace([$edit[1], 'require_once ABSPATH'], ['', "$lines require_once ABSPATH"], $file);
        $folder = Scratch::folder();
        file_put_contents("$folder/wp-config.php", $file);
        file_put_contents("$folder/wp-settings.php", '<?php echo DB_HOST;');
        $this->assertSame('db1', Php::start(["$folder/wp-config.php"], $store->env())->succeed());
    }

    public function testNestedLayersAreRefused(): void
    {
        $response = self::request((new Store())->env(), "Config::load(['/blog/prod/', '/blog/']);");
        $this->assertFailure('/InvalidArgumentException/', $response);
    }

    public function testAPrefixWithoutItsSlashIsRefused(): void
    {
        foreach (["'/blog'", "['/prod/', '/blog']"] as $prefix) {
            $response = self::request((new Store())->env(), "define('DB_NAME', 'own'); Config::load($prefix);");
            $this->assertFailure('#InvalidArgumentException.*end with a slash: "/blog/"#', $response);
        }
    }

    public function testASealedConstantNeedsTheKeyring(): void
    {
        [$store, $keyring] = [new Store(), Scratch::folder() . '/keys.json'];
        $store->cfgctl('--keyring', $keyring, 'keys', 'new', '--pattern', '/blog/constants/*');
        $store->cfgctl('--keyring', $keyring, 'put', '/blog/constants/DB_PASSWORD', '"word"');
        $code = "Config::load('/blog/'); echo DB_PASSWORD;";
        $this->assertSame('word', self::request($store->env(), $code, ['cfgstore.keyring' => $keyring])->body);
        $this->assertFailure('/SealedException.*DB_PASSWORD.*keyring/', self::request($store->env(), $code));
    }

    public function testLayersCanBeMerged(): void
    {
        $store = new Store();
        $store->put('/base/constants/LIMITS', ['a' => 1, 'b' => 2]);
        $store->put('/prod/constants/LIMITS', ['b' => 3]);
        $code = "Config::load(['/prod/', '/base/'], merge: true); echo json_encode(LIMITS);";
        $this->assertSame(['a' => 1, 'b' => 3], self::request($store->env(), $code)->json());
    }

    public function testAFakeNeedsNoExtension(): void
    {
        $folder = var_export(__DIR__ . '/../../../../examples/wordpress/config', true);
        $response = self::request(Php::withoutExtension(), "Config::load('/blog/', fake: $folder); echo DB_NAME;");
        $this->assertSame('wordpress', $response->body);
    }

    private function assertFailure(string $logged, Response $response): void
    {
        $this->assertSame([500, ''], [$response->status, $response->body]);
        $this->assertMatchesRegularExpression($logged, $response->errors);
    }

    private static function request(array $env, string $code, array $ini = []): Response
    {
        $file = Scratch::folder() . '/wp-config.php';
        $autoload = var_export(__DIR__ . '/../../autoload.php', true);
        file_put_contents($file, "<?php use Cfgstore\\WordPress\\Config; require $autoload; $code");
        return (new Fpm($env, $ini))->request($file);
    }
}
