<?php

// Measures a put under a lock against a plain one. The lock belongs to a fiber, so the two can take turns.
// usage: bench.sh [ROUNDS] fence

require __DIR__ . '/targets.inc';

$puts = 500 * (int) ($argv[1] ?? 9);
$config = new Cfgstore\Client(prefix: '/fence/');
$put_on_demand = function () use ($config): void {
    do {
        $began = hrtime(true);
        $config->put('count', $began);
    } while (Fiber::suspend(hrtime(true) - $began));
};
$fibers = [
    'plain' => new Fiber($put_on_demand),
    'fenced' => new Fiber(fn () => $config->withLock('job', $put_on_demand)),
];
array_map(fn (Fiber $fiber) => $fiber->start(), $fibers);

$times = ['plain' => [], 'fenced' => []];
for ($n = 0; $n < $puts; $n++) {
    foreach (mt_rand(0, 1) ? $fibers : array_reverse($fibers) as $name => $fiber) {
        $times[$name][] = $fiber->resume(true);
    }
}
array_map(fn (Fiber $fiber) => $fiber->resume(false), $fibers);

[$plain_us, $fenced_us] = [median($times['plain']) / 1000, median($times['fenced']) / 1000];
printf("put, median of %d: %.1f us plain, %.1f us under a lock\n", $puts, $plain_us, $fenced_us);
target('a put under a lock / a plain put', $fenced_us / $plain_us, 1.05);
