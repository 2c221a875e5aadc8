<?php

/** One round of laravel.php, in a request. It prints the nanoseconds of each read with the package and without it. */

declare(strict_types=1);

use Illuminate\Config\Repository;
use Illuminate\Contracts\Http\Kernel;
use Illuminate\Http\Request;

require __DIR__ . '/../vendor/autoload.php';

$app = require __DIR__ . '/../bootstrap/app.php';
$app->instance('request', Request::capture());
$app->make(Kernel::class)->bootstrap();
$live = $app->make('config');
$cached = new Repository($live->all());
if ([$live->get('shop.theme.colour'), $cached->get('shop.theme.colour')] !== ['red', 'blue']) {
    exit('the key does not come from the store');
}

$loops = [
    'config()' => function (Repository $config, string $key): void {
        for ($i = 0; $i < 10_000; $i++) {
            config($key);
        }
    },
    'get()' => function (Repository $config, string $key): void {
        for ($i = 0; $i < 10_000; $i++) {
            $config->get($key);
        }
    },
];
$keys = [
    'stored key' => 'shop.theme.colour',
    'key of a file' => 'queue.failed.driver',
    'array of a file' => 'queue.connections.sync',
    'missing key' => 'shop.theme.missing',
    'missing section' => 'missing.theme.colour',
];
$cpuNanos = function (): int {
    $used = getrusage();
    return ($used['ru_utime.tv_sec'] + $used['ru_stime.tv_sec']) * 10 ** 9
        + ($used['ru_utime.tv_usec'] + $used['ru_stime.tv_usec']) * 1000;
};
$nanos = [];
$time = function (string $what, Closure $loop, string $key, Repository $ours) use ($app, $cached, $cpuNanos, &$nanos) {
    $repositories = [$ours, $cached];
    $nanos[$what] = [0, 0];
    foreach (random_int(0, 1) ? [0, 1] : [1, 0] as $which) {
        $app->instance('config', $repositories[$which]);
        $start = $cpuNanos();
        $loop($repositories[$which], $key);
        $nanos[$what][$which] = ($cpuNanos() - $start) / 10_000;
    }
};
foreach ($keys as $kind => $key) {
    foreach ($loops as $call => $loop) {
        $time("$call, $kind", $loop, $key, $live);
    }
}

// No repository can make the helper faster than one that does nothing: the rest is Laravel's container.
$nothing = new class extends Repository {
    public function get($key, $default = null): mixed
    {
        return null;
    }
};
$time('config(), floor', $loops['config()'], $keys['stored key'], $nothing);

// A request pays this once for each section. The ratio of the whole request includes it.
$first = function (Repository $config, string $key) use ($live): void {
    for ($i = 0; $i < 10_000; $i++) {
        $config === $live && $live->forgetReads();
        config($key);
    }
};
$time('first config() of a stored section', $first, $keys['stored key'], $live);
$time('first config() of another section', $first, $keys['key of a file'], $live);
echo json_encode($nanos);
