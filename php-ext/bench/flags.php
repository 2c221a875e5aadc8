<?php

// Measures flags against a plain get(), and a unit of work with and without 10,000 other flags. Each figure is the
// median over the rounds, without the loop. Values are immutable, as under php-fpm.
// usage: bench.sh [ROUNDS] flags

require __DIR__ . '/targets.inc';

$rounds = (int) ($argv[1] ?? 9);
$plain = ['state' => 'ENABLED', 'variants' => ['on' => true, 'off' => false], 'defaultVariant' => 'on'];
// This is the rule of `cfgctl flag init --when 'country = DE' --share 90%`.
$share = ['fractional' => [['on', 90], ['off', 10]]];
$ruled = ['targeting' => ['if' => [['and' => [['==' => [['var' => 'country'], 'DE']]]], $share, 'off']]] + $plain;
[$config, $crowded] = [new Cfgstore\Client(prefix: '/few/'), new Cfgstore\Client(prefix: '/many/')];
foreach ([$config, $crowded] as $client) {
    $client->transaction()->put('word', 'a')->put('flags/plain', $plain)->put('flags/checkout', $ruled)->commit();
}
foreach (array_chunk(range(1, 10_000), 100) as $numbers) {
    array_reduce($numbers, fn ($writes, $n) => $writes->put("flags/$n", $ruled), $crowded->transaction())->commit();
}
$user = ['targetingKey' => 'user-1', 'country' => 'DE', 'plan' => 'free'];
$config->flagDetails('checkout', false, $user)->variant === 'on' || fail('the flag was not evaluated');

// Results are returned so that the optimizer keeps them.
$units = fn (Cfgstore\Client $client) => function (int $n) use ($client, $user) {
    for ($i = 0; $i < $n; $i++) {
        $client->beginRequest();
        $x = $client->flag('checkout', false, $user);
    }
    return $x;
};
$candidates = [
    'loop' => function (int $n) {
        for ($i = 0; $i < $n; $i++) {
        }
    },
    'get' => function (int $n) use ($config) {
        for ($i = 0; $i < $n; $i++) {
            $x = $config->get('word');
        }
        return $x;
    },
    'plain' => function (int $n) use ($config) {
        for ($i = 0; $i < $n; $i++) {
            $x = $config->flag('plain');
        }
        return $x;
    },
    'ruled' => function (int $n) use ($config, $user) {
        for ($i = 0; $i < $n; $i++) {
            $x = $config->flag('checkout', false, $user);
        }
        return $x;
    },
    'few' => $units($config),
    'many' => $units($crowded),
];
$times = [];
for ($round = 0; $round < 5 * $rounds; $round++) {
    foreach ($candidates as $name => $candidate) {
        $config->beginRequest();
        $begin = hrtime(true);
        $candidate(50_000);
        $times[$name][] = (hrtime(true) - $begin) / 50_000 - ($name === 'loop' ? 0 : $times['loop'][$round]);
    }
}

$compare = function (string $what, string $own, string $peer, float $limit) use ($times): void {
    $line = sprintf('%s (%.1f ns / %.1f ns)', $what, median($times[$own]), median($times[$peer]));
    target($line, median(array_map(fn (float $a, float $b) => $a / $b, $times[$own], $times[$peer])), $limit);
};
echo "\nFlags:\n";
$compare('an on/off flag / get()', 'plain', 'get', 3);
$compare('a flag with a condition and a share / get()', 'ruled', 'get', round(max(20, 500 / median($times['get']))));
$compare('a unit of work with one flag of 10,002 / of 2', 'many', 'few', 1.05);
