--TEST--
Cached keys, paths and listings agree with a model through random changes, and unchanged values are decoded once
--FILE--
<?php

require __DIR__ . '/setup.inc';

$code = <<<'PHP'
mt_srand(1);
$pick = fn (array $items) => $items[mt_rand(0, count($items) - 1)];
$store = new Cfgstore\Client();
// Only a mirror of some size is updated by deltas.
$store->put('/filler', str_repeat('x', 500_000));
$keys = ['a', 'a.b', 'a.b.c', 'ab', 'g/x', 'g/x/y', 'g/7', '5'];
$names = [...$keys, 'a.b.n', 'a.n', 'a.b.c.n', 'g/x.b.c', 'none.n'];
$scopes = [['/top/'], ['/base/'], ['/top/', '/base/'], ['/other/', '/base/']];
$clients = array_map(fn (array $layers) => new Cfgstore\Client(layers: $layers), $scopes);
$read = function (array $model, array $layers, string $name): mixed {
    $earlier = [];
    foreach ($layers as $layer) {
        $values = $model[$layer] ?? [];
        for ($parts = explode('.', $name), $path = []; $parts && !isset($values[implode('.', $parts)]);) {
            array_unshift($path, array_pop($parts));
        }
        $key = implode('.', $parts);
        $value = array_reduce($path, fn ($value, $part) => $value[$part] ?? null, $values[$key] ?? null);
        if ($value !== null && !isset($earlier[$key])) {
            return $value;
        }
        $earlier += $values;
    }
    return null;
};
$visible = function (array $model, array $layers, string $prefix = '') use ($read): array {
    $found = array_reduce($layers, fn (array $found, string $layer) => $found + ($model[$layer] ?? []), []);
    ksort($found, SORT_STRING);
    $keys = array_filter(array_keys($found), fn ($key) => str_starts_with("$key", $prefix));
    return array_combine($keys, array_map(fn ($key) => $read($model, $layers, "$key"), $keys));
};
$tree = function (array $values): array {
    $tree = [];
    foreach ($values as $key => $value) {
        $place = &$tree;
        foreach (explode('/', "$key") as $part) {
            $place = &$place[$part];
        }
        $place = $value;
        unset($place);
    }
    return $tree;
};
[$model, $views, $wrong] = [[], [], []];
for ($step = 0; $step < (getenv('CFGSTORE_VALGRIND') ? 40 : 600); $step++) {
    $writes = [];
    // Some writes change more keys than a process remembers.
    for ($n = 0; $n < ($step % 100 > 94 ? 120 : 1); $n++) {
        $writes["/unrelated/$n"] = $step;
    }
    [$layer, $key] = [$pick(['/top/', '/base/', '/unread/']), $pick($keys)];
    if (mt_rand(0, 2)) {
        $writes["$layer$key"] = $model[$layer][$key] = ['n' => $step, 'b' => ['n' => -$step, 'c' => "$step"]];
    } else {
        $writes["$layer$key"] = null;
        unset($model[$layer][$key]);
    }
    write_keys($store, $writes);
    for ($n = mt_rand(0, 30); $n > 0; $n--) {
        $scope = mt_rand(0, count($scopes) - 1);
        $views[mt_rand(0, 200)] = [$clients[$scope]->view(), $model, $scopes[$scope]];
        $newest = [$clients[$scope], $model, $scopes[$scope]];
        [$reader, $seen, $layers] = mt_rand(0, 5) ? $newest : $pick(array_values($views));
        [$name, $prefix] = [$pick($names), $pick(['', 'a', 'a.', 'g/'])];
        $results = [
            "get($name)" => [$reader->get($name, null), $read($seen, $layers, $name)],
            "all($prefix)" => [$reader->all($prefix), $visible($seen, $layers, $prefix)],
            'tree()' => [$reader->tree(), $tree($visible($seen, $layers))],
        ];
        $wrong += array_filter($results, fn (array $pair) => $pair[0] !== $pair[1]);
    }
}
echo $wrong ? json_encode($wrong) : 'as the model';
PHP;
foreach (['immutable', 'refcounted'] as $mode) {
    $settings = ['cfgstore.value_mode' => $mode, 'cfgstore.data_dir' => getenv('CFGSTORE_TEST_DIR') . "/changes-$mode"];
    $settings['error_log'] = '/dev/null';
    $settings['cfgstore.consistency'] = $mode === 'immutable' ? 'request' : 'latest';
    echo "$mode: ", php("require '" . __DIR__ . "/setup.inc'; $code", $settings), "\n";
}

$client = client();
$transaction = $client->transaction()->put('base/document', ['a' => [1, 2]]);
for ($n = 0; $n < 1500; $n++) {
    $transaction->put("many/$n", [$n]);
    if ($n % 100 === 99) {
        $transaction->commit();
        $transaction = $client->transaction();
    }
}
php(<<<'PHP'
$client = new Cfgstore\Client(prefix: '/changes/');
for ($round = 0; $round < 2; $round++) {
    for ($n = 0; $n < 1500; $n++) {
        $n % 300 || $client->put('unrelated', $n);
        $client->get("many/$n");
        (new Cfgstore\Client(layers: ["/changes/tenant$n/", '/changes/base/']))->get('document.a');
    }
}
PHP, ['cfgstore.client_name' => 'changes']);
echo pool_counter('changes', 'decodes'), " values decoded\n";

// Each merged document takes 256 KiB, and twice that in PHP 8.1.
$client->put('base/large', ['list' => range(1, 10_000)]);
foreach (array_chunk(range(0, 599), 100) as $tenants) {
    $add = fn ($transaction, int $n) => $transaction->put("tenant$n/large", ['n' => $n]);
    array_reduce($tenants, $add, $client->transaction())->commit();
}
echo php(<<<'PHP'
for ($n = 0; $n < (getenv('CFGSTORE_VALGRIND') ? 3 : 600); $n++) {
    (new Cfgstore\Client(layers: ["/changes/tenant$n/", '/changes/base/'], merge: true))->get('large');
}
echo memory_get_peak_usage() < 90 << 20 ? "the values of earlier tenants are freed\n" : memory_get_peak_usage();
PHP);

$client->all('many/');
$first = $client->all('many/');
$client->put('unrelated', 0);
$client->revision();
$before = memory_get_usage();
$again = $client->all('many/');
check('an unchanged listing is not built again', $again === $first && memory_get_usage() - $before < 1000);
--EXPECT--
immutable: as the model
refcounted: as the model
1501 values decoded
the values of earlier tenants are freed
ok - an unchanged listing is not built again
