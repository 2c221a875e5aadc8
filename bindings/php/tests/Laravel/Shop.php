<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Laravel;

use Cfgstore\Tests\Support\Fpm;
use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Process;
use Cfgstore\Tests\Support\Response;
use Cfgstore\Tests\Support\Scratch;

/** One host's copy of the example application, with the probes of app/. */
final class Shop
{
    public const EXAMPLE = __DIR__ . '/../../../../examples/laravel';

    public readonly string $path;
    private ?Fpm $fpm = null;

    /** @param string $settings Lines for .env, which take the place of the example's. */
    public function __construct(public array $env, string $settings = 'CFGSTORE_PREFIX=/shop/prod/')
    {
        $this->path = Scratch::copy(self::installed());
        file_put_contents("$this->path/.env", "$settings\n");
    }

    public function start(string ...$arguments): Process
    {
        return Php::start(['artisan', '--no-ansi', ...$arguments], $this->env, $this->path);
    }

    public function artisan(string ...$arguments): string
    {
        return $this->start(...$arguments)->succeed();
    }

    /** Runs the body of a function in a booted console application, and returns its result through JSON. */
    public function run(string $code): mixed
    {
        file_put_contents("$this->path/probe.php", '<?php
            use Cfgstore\Laravel\Facades\Cfgstore;
            use Illuminate\Support\Facades\{Artisan, Cache, Config};
            require "vendor/autoload.php";
            (require "bootstrap/app.php")->make(Illuminate\Contracts\Console\Kernel::class)->bootstrap();
            echo json_encode((function () {' . $code . '})());');
        $output = Php::start(['probe.php'], $this->env, $this->path)->succeed();
        return json_decode($output, true) ?? ($output === 'null' ? null : throw new \RuntimeException($output));
    }

    public function get(string $uri = '/', array $params = []): Response
    {
        $this->fpm ??= new Fpm($this->env);
        return $this->fpm->request("$this->path/public/index.php", $uri, $params);
    }

    public function config(string $key): mixed
    {
        return $this->get("/config?key=$key")->json()[0];
    }

    public function writeConfig(string $name, string $expression): void
    {
        file_put_contents("$this->path/config/$name.php", "<?php return $expression;");
    }

    public function read(string $file): string
    {
        return file_get_contents("$this->path/$file");
    }

    /** Composer installs the package once for all tests, on a PHP without the extension. */
    private static function installed(): string
    {
        static $path = null;
        if ($path === null) {
            $folder = Scratch::folder();
            (new Process([self::EXAMPLE . '/install.sh', $folder], Php::withoutExtension()))->succeed();
            foreach (glob(__DIR__ . '/app/*') as $file) {
                copy($file, "$folder/app/" . basename($file));
            }
            $provider = 'App\ShopProvider::class,';
            $config = file_get_contents("$folder/config/app.php");
            $config = str_replace($provider, "$provider App\ProbeProvider::class,", $config);
            file_put_contents("$folder/config/app.php", $config);
            $path = $folder;
        }
        return $path;
    }
}
