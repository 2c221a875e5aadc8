<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony;

use Cfgstore\Tests\Support\Fpm;
use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Process;
use Cfgstore\Tests\Support\Scratch;
use Cfgstore\Tests\Support\Store;

/** Runs the application of App/ with an environment. Instances share the compiled container, unless it names another. */
final class Shop
{
    public const EXAMPLE = __DIR__ . '/../../../../examples/symfony';
    public const MAIN = __DIR__ . '/App/main.php';
    public const PASSWORD = 'correct-horse-battery';
    public const VALUES = [
        'n' => 1,
        'secret' => self::PASSWORD,
        'shop' => ['name' => 'Corner shop', 'theme' => ['colour' => 'red']],
        'database' => [
            'port' => 5432, 'replicas' => ['a', 'b'], 'pool' => '12', 'tls' => false, 'password' => self::PASSWORD,
        ],
        'payment/limits' => ['max' => 500],
        'mail' => ['reply-to' => '100%sure%@example.org'],
    ];

    private static string $var;
    public readonly array $env;

    public function __construct(array $env)
    {
        $this->env = $env + ['APP_ENV' => 'prod', 'APP_VAR_DIR' => self::$var ??= Scratch::folder('var')];
    }

    /** Writes VALUES, and returns the host. */
    public static function fill(Store $host): Store
    {
        $transaction = $host->client('/shop/prod/')->transaction();
        foreach (self::VALUES as $key => $value) {
            $transaction->put($key, $value);
        }
        $transaction->commit();

        return $host;
    }

    public function fpm(): Fpm
    {
        return new Fpm($this->env);
    }

    public function console(string ...$arguments): Process
    {
        return Php::start([self::MAIN, '--no-interaction', '--no-ansi', ...$arguments], $this->env);
    }

    /** Starts code that has the booted $kernel, its $container, and $page, which serves a path as a worker runtime does. */
    public function start(string $code): Process
    {
        return Php::code('
            use Cfgstore\Tests\Symfony\App\{Batched, Kernel, Task};
            use Symfony\Component\HttpFoundation\Request;
            require ' . var_export(self::EXAMPLE . '/autoload.php', true) . ';
            $kernel = Kernel::fromEnvironment();
            $kernel->boot();
            $container = $kernel->getContainer();
            $page = function (string $path) use ($kernel) {
                $response = $kernel->handle($request = Request::create($path));
                $kernel->terminate($request, $response);
                return json_decode($response->getContent(), true);
            };
            $result = (function () use ($kernel, $container, $page) {' . $code . '})();
            echo "result=", json_encode($result), "\n";
        ', $this->env);
    }

    /** Returns what the code returns. */
    public function run(string $code): mixed
    {
        return self::reports($this->start($code)->succeed(), 'result')[0];
    }

    /** Returns the values of the lines `NAME=JSON`. */
    public static function reports(string $output, string $name): array
    {
        preg_match_all("/^$name=(.*)$/m", $output, $lines);

        return array_map(fn (string $json) => json_decode($json, true, flags: JSON_THROW_ON_ERROR), $lines[1]);
    }
}
