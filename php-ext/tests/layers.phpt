--TEST--
Cached keys and paths of layers and views agree with a model while the layers change
--FILE--
<?php

require __DIR__ . '/setup.inc';
$client = client();
$prefix = test_prefix();
$layers = ["{$prefix}a/", "{$prefix}b/", "{$prefix}c/"];

echo failure(fn () => new Cfgstore\Client('/x/', layers: $layers)), "\n";
echo failure(fn () => new Cfgstore\Client(layers: ['/x/', 1])), "\n";
echo failure(fn () => new Cfgstore\Client(layers: [])), "\n";
$layered = new Cfgstore\Client(layers: $layers, merge: true);
$revision = $client->transaction()->put('b/db', ['x' => 1])->put('c/db', ['y' => 2])->commit();
echo preg_replace('/revision \d+/', 'revision N', failure(fn () => $layered->get('db.z'))), "\n";
echo preg_replace('/revision \d+/', 'revision N', failure(fn () => $layered->entry('db'))), "\n";
$layered->put('db', ['x' => 3]);
echo json_encode([$layered->entry('db')->value, $layered->get('db'), $layered->withPrefix('')->all('d')]), "\n";
$changes = $layered->subscribe('', $revision);
$seen = array_map(fn () => $changes->next(60), [1, 2, 3]);
echo json_encode(array_map(fn ($change) => [$change->key, $change->layer], $seen)), "\n";

$model = <<<'PHP'
    mt_srand(29);
    $pick = fn (array $from) => $from[mt_rand(0, count($from) - 1)];
    $keys = ['d', 'd.p', 'd.p.q'];
    $expect = function (array $stored, bool $merge, string $name) use ($keys) {
        $values = $earlier = [];
        foreach (['a', 'b', 'c'] as $layer) {
            $own = array_filter($keys, fn ($key) => isset($stored["$layer/$key"]));
            $holders = array_filter($own, fn ($key) => str_starts_with("$name.", "$key."));
            $key = end($holders);
            if ($key && ($merge || !in_array($key, $earlier))) {
                $value = $stored["$layer/$key"];
                foreach (array_filter(explode('.', substr($name, strlen($key)))) as $part) {
                    $value = $value[$part] ?? null;
                }
                $values = array_filter([...$values, $value]);
            }
            $earlier = [...$earlier, ...$own];
        }
        $first = $values[0] ?? null;
        return $merge && is_array($first) ? array_replace_recursive(...array_reverse($values)) : $first;
    };
    $writer = new Cfgstore\Client($prefix);
    $stored = [];
    $views = [];
    for ($step = 1; $step <= (getenv('CFGSTORE_VALGRIND') ? 15 : 200); $step++) {
        $writes = [];
        foreach (array_unique([$pick(['a', 'b', 'c']), $pick(['a', 'b', 'c'])]) as $layer) {
            $key = "$layer/{$pick($keys)}";
            $stored[$key] = $pick([null, ['p' => ['q' => [$layer => "$step"]]], ['q' => [$layer => "$step"]]]);
            $writes["$prefix$key"] = $stored[$key];
        }
        write_keys($writer, $writes);
        $merge = $pick([false, true]);
        $reader = new Cfgstore\Client(layers: ["{$prefix}a/", "{$prefix}b/", "{$prefix}c/"], merge: $merge);
        $views[$step % 3] = [$reader->view(), $stored, $merge];
        for ($read = 0; $read < 12; $read++) {
            [$from, $state, $merges] = $pick([[$reader, $stored, $merge], ...$views]);
            $name = $pick([...$keys, 'd.q', 'd.p.q.a', 'd.p.q.q.b']);
            if ($from->get($name, null) !== $expect($state, $merges, $name)) {
                exit("step $step: $name differs\n");
            }
        }
    }
    echo "agrees\n";
    PHP;
foreach (['immutable' => 'request', 'refcounted' => 'latest'] as $mode => $consistency) {
    $settings = ['cfgstore.value_mode' => $mode, 'cfgstore.consistency' => $consistency, 'error_log' => '/dev/null'];
    echo "$mode ", php("require '" . __DIR__ . "/setup.inc'; \$prefix = '$prefix$mode/'; $model", $settings);
}

// These reads decode a value that no later request uses, so its memory must be free at once.
echo php('$client = new Cfgstore\Client(layers: ' . var_export($layers, true) . ', merge: true);
    $client->put("list", range(1, 5000));
    $resident = fn () => 4096 * (int) explode(" ", file_get_contents("/proc/self/statm"))[1];
    for ($n = 0; $n < (getenv("CFGSTORE_VALGRIND") ? 2 : 100); $n++) {
        $view = $client->view();
        $client->put("other", $n);
        $client->get("list");
        $view->get("list");
        $client->entry("list");
        $early ??= $resident();
    }
    echo $n < 100 || $resident() - $early < 5_000_000 ? "flat\n" : "grows\n";', ['cfgstore.value_mode' => 'immutable']);

// Each Fiber keeps its revision while the others write.
$fibers = array_map(fn ($n) => new Fiber(function () use ($client, $n) {
    $client->put('fiber', $n);
    $view = $client->view();
    Fiber::suspend();
    echo json_encode([$view->getInt('fiber'), $view->all('fib'), $view->entry('fiber')->value]);
}), [1, 2]);
array_map(fn ($fiber) => $fiber->start(), $fibers);
array_map(fn ($fiber) => $fiber->resume(), $fibers);
--EXPECT--
InvalidArgumentException: a client has a prefix or layers; put the prefix into each layer
TypeError: Cfgstore\Client::__construct(): Argument #12 ($layers) must contain strings only, int given
InvalidArgumentException: there are 0 layers; name 1 to 8 prefixes
KeyNotFoundException: key "db.z" does not exist below "/layers/a/", "/layers/b/", "/layers/c/" at revision N, nor that path in the value of "db"; put it, or give get() a default
KeyNotFoundException: key "db" does not exist below "/layers/a/" at revision N; put it, or give get() a default
[{"x":3},{"y":2,"x":3},{"db":{"y":2,"x":3}}]
[["db",1],["db",2],["db",0]]
immutable agrees
refcounted agrees
flat
[1,{"fiber":1},1][2,{"fiber":2},2]
