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
$repositories = [$live, new Repository($live->all())];
if ([$live->get('shop.theme.colour'), $repositories[1]->get('shop.theme.colour')] !== ['red', 'blue']) {
    exit('the key does not come from the store');
}

$count = 10_000;
$loops = [
    'config()' => function (Repository $config, string $key) use ($count): void {
        for ($i = 0; $i < $count; $i++) {
            config($key);
        }
    },
    'get()' => function (Repository $config, string $key) use ($count): void {
        for ($i = 0; $i < $count; $i++) {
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
$nanos = [];
$time = function (string $what, Closure $loop, string $key) use ($app, $repositories, $count, &$nanos): void {
    $nanos[$what] = [0, 0];
    foreach (random_int(0, 1) ? [0, 1] : [1, 0] as $which) {
        $app->instance('config', $repositories[$which]);
        $start = hrtime(true);
        $loop($repositories[$which], $key);
        $nanos[$what][$which] = (hrtime(true) - $start) / $count;
    }
};
foreach ($keys as $kind => $key) {
    foreach ($loops as $call => $loop) {
        $time("$call, $kind", $loop, $key);
    }
}

// A request pays this once for each section. The ratio of the whole request includes it.
$first = function (Repository $config, string $key) use ($count, $live): void {
    for ($i = 0; $i < $count; $i++) {
        $config === $live && $live->forgetReads();
        config($key);
    }
};
$time('first config() of a stored section', $first, $keys['stored key']);
$time('first config() of another section', $first, $keys['key of a file']);
echo json_encode($nanos);
