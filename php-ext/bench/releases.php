<?php

// Measures reads during a release against the same reads without one. Each round starts a release and withdraws it,
// and each figure is the median over the rounds. Values are immutable, as under php-fpm.
// usage: bench.sh [ROUNDS] releases

require __DIR__ . '/targets.inc';

$rounds = (int) ($argv[1] ?? 9);
$config = new Cfgstore\Client();
$config->transaction()->put('other', document(100))->put('released', document(100))->commit();

// Results are returned so that the optimizer keeps them.
$get = fn (string $name, bool $inView = false) => function (int $n) use ($config, $name, $inView) {
    $from = $inView ? $config->view() : $config;
    for ($i = 0; $i < $n; $i++) {
        $x = $from->get($name);
    }
    return $x;
};
$offset = function (int $n) use ($config) {
    for ($i = 0; $i < $n; $i++) {
        $x = $config['released'];
    }
    return $x;
};
$units = fn (string $name) => function (int $n) use ($config, $name) {
    for ($i = 0; $i < $n; $i++) {
        $config->beginRequest();
        $x = $config->get($name);
        $config->endRequest();
    }
    return $x;
};
$loop = function (int $n) {
    for ($i = 0; $i < $n; $i++) {
    }
};
// Each has its calls per measurement and its target.
$reads = [
    'get() of another key' => [$get('other'), 200_000, 1.05],
    'get() of a released key' => [$get('released'), 200_000, 2],
    'get() of a path in a released key' => [$get('released.setting_1'), 200_000, 2],
    'get() of a released key through a view' => [$get('released', true), 200_000, 2],
    '[] of a released key' => [$offset, 200_000, 2],
    'a unit of work that reads another key' => [$units('other'), 10_000, null],
    'a unit of work that reads a released key, draws and is counted' => [$units('released'), 2_000, null],
];

// The least of several short measurements leaves out the interruptions of a busy machine.
$least = function (callable $read, int $n) use ($config): float {
    $least = INF;
    for ($try = 0; $try < 15; $try++) {
        $config->beginRequest();
        $begin = hrtime(true);
        $read($n);
        $least = min($least, (hrtime(true) - $begin) / $n);
        $config->endRequest();
    }
    return $least;
};
$measure = fn () => array_map(fn (array $read) => $least($read[0], $read[1]) - $least($loop, $read[1]), $reads);

$without = $during = [];
for ($round = 0; $round < $rounds; $round++) {
    $without[] = $measure();
    $id = $config->transaction()->put('released', ['setting_1' => -1] + document(100))->propose('A benchmark');
    $release = $config->changeSet($id)->release(['50%'], manual: true, slow: 3600.0);
    for ($unit = 0; $units('released.setting_1')(1) !== -1; $unit++) {
        $unit < 1000 || fail('no request has read the candidate');
    }
    $during[] = $measure();
    $release->withdraw();
}

echo "\nDuring a release to half of the requests / without a release:\n";
foreach ($reads as $name => [, , $limit]) {
    [$after, $before] = [array_column($during, $name), array_column($without, $name)];
    $line = sprintf('%s (%.1f ns / %.1f ns)', $name, median($after), median($before));
    $ratio = median(array_map(fn (float $a, float $b) => $a / $b, $after, $before));
    $limit === null ? printf("  %-92s %9.3f x\n", $line, $ratio) : target($line, $ratio, $limit);
}
