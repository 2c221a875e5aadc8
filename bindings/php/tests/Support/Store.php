<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Support;

use Cfgstore\Client;

/** One host with its own data directory: an embedded store, or an agent of members. Its first use starts it. */
final class Store
{
    public readonly string $dataDir;

    public function __construct(public readonly ?string $endpoints = null, ?string $dataDir = null)
    {
        $this->dataDir = $dataDir ?? Scratch::folder('store');
        register_shutdown_function($this->stop(...));
    }

    /** Returns the environment of a PHP process on this host. With `$autostart` false, a stopped store stays down. */
    public function env(bool $autostart = true, string $settings = ''): array
    {
        $ini = Scratch::folder('ini');
        $settings .= "\ncfgstore.endpoints=\"$this->endpoints\"\ncfgstore.autostart=" . (int) $autostart . "\n";
        file_put_contents("$ini/host.ini", $settings);
        return ['CFGSTORE_DATA_DIR' => $this->dataDir, 'PHP_INI_SCAN_DIR' => getenv('PHP_INI_SCAN_DIR') . ":$ini"];
    }

    /** Runs cfgctl on this host and returns its output. When a write returns, this host's reads show it. */
    public function cfgctl(string ...$arguments): string
    {
        $store = $this->endpoints === null ? ['--data-dir', $this->dataDir] : ['--endpoints', $this->socket()];
        return self::run(['--timeout', '60', ...$store, ...$arguments]);
    }

    /** Writes a value as JSON with cfgctl. */
    public function put(string $key, mixed $value): void
    {
        $json = json_encode($value, JSON_THROW_ON_ERROR | JSON_PRESERVE_ZERO_FRACTION);
        $this->cfgctl('put', '--type=json', '--', $key, $json);
    }

    /** Starts a release of one value with one step, which does not end by itself. Returns its id. */
    public function release(string $key, mixed $value, string $step): int
    {
        $client = $this->client();
        $id = $client->transaction()->put($key, $value)->propose('A test');
        return $client->changeSet($id)->release([$step], manual: true, slow: 3600.0)->id;
    }

    /** Waits until a release has counted this many requests, and returns how many of them have failed. */
    public function failures(int $release, int $requests): int
    {
        $step = null;
        Wait::until('the counts', function () use ($release, $requests, &$step) {
            [$step] = $this->client()->changeSet($release)->release->steps;
            return $step->stable->requests + $step->canary->requests >= $requests;
        });
        return $step->stable->failed + $step->canary->failed;
    }

    /** Returns a client of this host for the test's own process. */
    public function client(string $prefix = ''): Client
    {
        return new Client(prefix: $prefix, endpoints: $this->socket());
    }

    /** Starts the store or agent if it is not running, and returns its unix:// endpoint. */
    public function socket(): string
    {
        $find = fn () => current(array_filter(
            glob("$this->dataDir/{,agents/*/}cfgstore.sock", GLOB_BRACE),
            fn (string $path) => @stream_socket_client("unix://$path"),
        ));
        if (!$find()) {
            Php::start(['-r', '(new Cfgstore\Client())->revision();'], $this->env())->succeed();
        }
        return 'unix://' . $find();
    }

    /** Stops the store or agent. Its mirror stays readable. */
    public function stop(): void
    {
        self::run(['stop', '--all', '--data-dir', $this->dataDir]);
    }

    private static function run(array $arguments): string
    {
        return (new Process([getenv('CFGSTORE_BUILD_DIR') . '/cfgctl', ...$arguments]))->succeed();
    }
}
