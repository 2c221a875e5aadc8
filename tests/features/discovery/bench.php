<?php

// Prints the nanoseconds of a get and of each look-up, less those of the loop, as JSON with one figure per round.
// usage: bench.php ROUNDS KEY SERVICE INSTANCES

declare(strict_types=1);

const CALLS = 200_000;

[, $rounds, $key, $name, $instances] = $argv;
$config = new Cfgstore\Client();
$services = $config->services();
if ($config->get($key) === null || count($services->find($name, ['v1'])) !== (int) $instances) {
    throw new RuntimeException("the store lacks $key or instances of $name");
}

$calls = [
    'loop' => '$key',
    'get' => '$config->get($key)',
    'find' => '$services->find($name)',
    'find with a tag' => '$services->find($name, ["v1"])',
    'pick' => '$services->pick($name)',
];
// Each call gets its own loop, because a closure's call would cost more than the call itself.
$loops = array_map(fn (string $call) => eval("return function (\$config, \$services, \$key, \$name) {
    \$began = hrtime(true);
    for (\$i = 0; \$i < CALLS; \$i++) { \$result = $call; }
    return (hrtime(true) - \$began) / CALLS;
};"), $calls);

$times = [];
for ($round = 0; $round < $rounds; $round++) {
    $nanos = array_map(fn (Closure $loop) => $loop($config, $services, $key, $name), $loops);
    foreach (array_slice($nanos, 1) as $call => $time) {
        $times[$call][] = $time - $nanos['loop'];
    }
}
echo json_encode($times);
