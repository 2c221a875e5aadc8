<?php
// Measures the cost of reads and requests against APCu, opcache and etcd, in nanoseconds per call without loop
// overhead. Every candidate runs once per round, and each ratio is the median over the rounds.
// Values are immutable and a request sees one revision, as under php-fpm. The "newest" rows check for a newer revision
// on each read, as a script does.
// usage: bench.sh [ROUNDS]
require __DIR__ . '/targets.inc';

const BUDGET_NS = 40_000_000;           // per candidate and round
$rounds = (int) ($argv[1] ?? 9);
$directory = getenv('BENCH_DIR');

$document = document(100);
$word = 'a short string';
$config = new Cfgstore\Client();
$config->put('one', document(1));
$config->put('document', $document);
$config->put('large', document(10_000));
$config->put('word', $word);
$config->put('number', 5432);
// The same document, sealed. It is opened during decoding and then cached like any other value.
$keyring = "$directory/keyring.json";
touch($keyring);
chmod($keyring, 0600);
file_put_contents($keyring, json_encode(['primary' => 'a', 'keys' => ['a' => base64_encode(random_bytes(32))], 'patterns' => ['/sealed/*']]));
$sealed = new Cfgstore\Client(prefix: '/sealed/', keyring: $keyring);
$sealed->put('document', $document);
if ($sealed->get('document') !== $document || !isset((new Cfgstore\Client(prefix: '/sealed/'))->get('document')['$sealed'])) {
    fail('the sealed document could not be read back');
}
// The same document under a schema. Servers validate it on writes, so reads should cost nothing extra.
$bound = new Cfgstore\Client(prefix: '/bound/');
$bound->bindSchema('*', ['type' => 'object', 'additionalProperties' => ['type' => ['string', 'integer', 'boolean']]]);
$bound->put('document', $document);
if ($bound->get('document') !== $document || $bound->checkValue('document', [[]]) === []) {
    fail('the document under a schema could not be read back, or the schema is not enforced');
}
// The document is in the last of three layers, and the first changes one of its keys.
$config->put('/base/document', $document);
$config->put('/prod/document', ['setting_1' => 1]);
$layered = new Cfgstore\Client(layers: ['/prod/', '/stage/', '/base/'], merge: true);
if ($layered->get('document') !== array_replace($document, ['setting_1' => 1])) {
    fail('the layers were not merged');
}
$config->put('shop', ['theme' => ['colour' => 'green']]);
if ($config->get('document') !== $document || count($config->get('large')) !== 10_000) {
    fail('the documents could not be read back');
}
file_put_contents("$directory/document.php", '<?php return ' . var_export($document, true) . ';');
if (!function_exists('opcache_get_status') || !opcache_get_status()) {
    fail('opcache is missing or off: install php-opcache');
}
if (!function_exists('apcu_enabled') || !apcu_enabled()) {
    fail('apcu is missing or off: install php-apcu');
}
if (!function_exists('curl_init')) {
    fail('curl is missing: install php-curl');
}
apcu_store(['document' => $document, 'word' => $word]);

$etcd = getenv('BENCH_ETCD') ?: fail('there is no etcd: install etcd-server');
$handle = curl_init();
$call = function (string $path, array $body) use ($handle, $etcd): array {
    curl_setopt_array($handle, [CURLOPT_URL => "$etcd/v3/kv/$path", CURLOPT_POSTFIELDS => json_encode($body), CURLOPT_RETURNTRANSFER => true,
        CURLOPT_HTTPHEADER => ['Content-Type: application/json']]);
    return json_decode((string) curl_exec($handle), true) ?? [];
};
$key = base64_encode('document');
for ($try = 0; $try < 200 && !isset($call('put', ['key' => $key, 'value' => base64_encode(json_encode($document))])['header']); $try++) {
    usleep(50_000);
}
$read = fn () => json_decode(base64_decode($call('range', ['key' => $key])['kvs'][0]['value'] ?? ''), true);
if ($read() !== $document) {
    fail("etcd at $etcd does not respond");
}

// bench_nothing() is an empty internal function; see probe.c. Results are returned so that the optimizer keeps them.
$candidates = [
    'empty loop' => function (int $n) { for ($i = 0; $i < $n; $i++) { } },
    'an internal function that does nothing' => function (int $n) { for ($i = 0; $i < $n; $i++) { $x = bench_nothing('document'); } return $x; },
    '$config[\'document\'], 100 keys' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config['document']; } return $x; },
    '$config->get(\'one\'), 1 key' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->get('one'); } return $x; },
    '$config->get(\'document\'), 100 keys' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->get('document'); } return $x; },
    'sealed: $sealed->get(\'document\')' => function (int $n) use ($sealed) { for ($i = 0; $i < $n; $i++) { $x = $sealed->get('document'); } return $x; },
    'under a schema: $bound->get(\'document\')' => function (int $n) use ($bound) { for ($i = 0; $i < $n; $i++) { $x = $bound->get('document'); } return $x; },
    '$config->get(\'large\'), 10,000 keys' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->get('large'); } return $x; },
    'cfgstore_get(\'one\')' => function (int $n) { for ($i = 0; $i < $n; $i++) { $x = cfgstore_get('one'); } return $x; },
    'cfgstore_get(\'document\')' => function (int $n) { for ($i = 0; $i < $n; $i++) { $x = cfgstore_get('document'); } return $x; },
    'cfgstore_get(\'large\')' => function (int $n) { for ($i = 0; $i < $n; $i++) { $x = cfgstore_get('large'); } return $x; },
    '$config->getArray(\'document\')' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->getArray('document'); } return $x; },
    '$config->get(\'word\')' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->get('word'); } return $x; },
    '$config->getString(\'word\')' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->getString('word'); } return $x; },
    '$config->getInt(\'number\')' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->getInt('number'); } return $x; },
    'a path: get(\'document.setting_1\')' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->get('document.setting_1'); } return $x; },
    'a path: get(\'shop.theme.colour\')' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->get('shop.theme.colour'); } return $x; },
    'three layers: get(\'document\')' => function (int $n) use ($layered) { for ($i = 0; $i < $n; $i++) { $x = $layered->get('document'); } return $x; },
    'a view: get(\'document\')' => function (int $n) use ($config) { $view = $config->view(); for ($i = 0; $i < $n; $i++) { $x = $view->get('document'); } return $x; },
    'a miss of a path: get(\'document.none\', null)' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->get('document.none', null); } return $x; },
    'a hit with a default: get(\'word\', null)' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->get('word', null); } return $x; },
    'a miss: get(\'none\', null)' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->get('none', null); } return $x; },
    'newest: $config->get(\'document\')' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config->get('document'); } return $x; },
    'newest: $config[\'document\']' => function (int $n) use ($config) { for ($i = 0; $i < $n; $i++) { $x = $config['document']; } return $x; },
    'include of the same array (opcache)' => function (int $n) use ($directory) { for ($i = 0; $i < $n; $i++) { $x = include "$directory/document.php"; } return $x; },
    'apcu_fetch(\'word\')' => function (int $n) { for ($i = 0; $i < $n; $i++) { $x = apcu_fetch('word'); } return $x; },
    'apcu_fetch(\'document\')' => function (int $n) { for ($i = 0; $i < $n; $i++) { $x = apcu_fetch('document'); } return $x; },
    'etcd over HTTP, one connection kept' => function (int $n) use ($read) { for ($i = 0; $i < $n; $i++) { $x = $read(); } return $x; },
];

function measure(callable $candidate, int $n): float
{
    $begin = hrtime(true);
    $candidate($n);
    return (hrtime(true) - $begin) / $n;
}

$net = $counts = $requests = [];
for ($round = 0; $round <= $rounds; $round++) {
    foreach ($candidates as $name => $candidate) {
        ini_set('cfgstore.consistency', str_starts_with($name, 'newest') ? 'latest' : 'request');
        $config->refresh();
        $sealed->refresh();
        $bound->refresh();
        // The first round warms up and finds how many calls fill the budget.
        $ns = measure($candidate, $counts[$name] ?? 100);
        if ($round === 0) {
            $counts[$name] = (int) max(50, min(5_000_000, BUDGET_NS / measure($candidate, 100)));
            continue;
        }
        $loop = $name === 'empty loop' ? 0 : end($net['empty loop']);
        $net[$name][] = max(0.1, $ns - $loop);
    }
    ini_set('cfgstore.consistency', 'request');
    $config->refresh();
    $requests[] = bench_requests('document', 1_000_000);
}

// After one of a thousand documents changes, measure the switch to the new generation, the first read of that document,
// and the reads of all others.
const OTHERS = 1000;
const REUSE_DELAY_S = 61;                      // just over the minute after which a replaced value's memory is reused
ini_set('cfgstore.consistency', 'request');
for ($i = 0; $i < OTHERS; $i += 100) {
    $transaction = $config->transaction();
    for ($j = $i; $j < $i + 100; $j++) {
        $transaction->put("other/$j", ['number' => $j] + $document);
    }
    $transaction->commit();
}
$keys = array_map(fn (int $i) => "other/$i", range(0, OTHERS - 1));
$all = function () use ($config, $keys): float {
    $begin = hrtime(true);
    foreach ($keys as $key) {
        $x = $config->get($key);
    }
    return (hrtime(true) - $begin) / OTHERS;
};
$decode = $all();
/** Returns medians over 300 changes, in nanoseconds. A request boundary is simulated between changes. */
$changes = function () use ($config, $document, $all): array {
    [$spent, $json] = [[], json_encode($document)];
    for ($i = 0; $i < 300; $i++) {
        bench_requests('one', 1);
        $config->put('document', ['setting_0' => "changed $i"] + $document);
        // The process slept while it waited for the response. Warm up the CPU, as in a busy worker.
        for ($n = 0; $n < 20_000; $n++) {
            bench_nothing('document');
        }
        $at = [hrtime(true)];
        $config->revision();
        $at[] = hrtime(true);
        $x = $config->get('document');
        $at[] = hrtime(true);
        // The peer runs at the same moment, because the state of the processor's caches varies severalfold.
        $decoded = json_decode($json, true);
        $spent['json_decode'][] = hrtime(true) - $at[2];
        if ($x['setting_0'] !== "changed $i") {
            fail('the change was not seen');
        }
        $spent['refresh'][] = $at[1] - $at[0];
        $spent['read'][] = $at[2] - $at[1];
        $spent['both'][] = $at[2] - $at[0];
        $spent['unchanged'][] = $all();
        $spent['again'][] = $all();
    }
    return array_map(median(...), $spent);
};
$young = $changes();
sleep(REUSE_DELAY_S);
$changed = $changes();

$ratio = fn (string $a, string $b): float => median(array_map(fn (float $a, float $b) => $a / $b, $net[$a], $net[$b]));
$empty = 'an internal function that does nothing';
$array = '$config->get(\'document\'), 100 keys';
printf("PHP %s, %s, %d rounds, loop of %.1f ns subtracted\n\n", PHP_VERSION, php_uname('m'), $rounds, median($net['empty loop']));
printf("%-42s %12s %14s %16s\n", '', 'ns per call', 'empty call = 1', 'get array = 1');
foreach (array_slice(array_keys($candidates), 1) as $name) {
    printf("%-42s %12.1f %14.2f %16.2f\n", $name, median($net[$name]), $ratio($name, $empty), $ratio($name, $array));
}

echo "\nA read against an empty internal function of the same arguments, and against APCu:\n";
foreach (['$config->get(\'one\'), 1 key', $array, '$config->get(\'large\'), 10,000 keys', 'cfgstore_get(\'one\')', 'cfgstore_get(\'document\')',
    'cfgstore_get(\'large\')'] as $name) {
    target("$name / empty function", $ratio($name, $empty), 3);
    target("$name / apcu_fetch of a short string", $ratio($name, 'apcu_fetch(\'word\')'), 0.5);
    target("$name / apcu_fetch of the array of 100 keys", $ratio($name, 'apcu_fetch(\'document\')'), 0.02);
}
target('$config[\'document\'] / $config->get(\'document\')', $ratio('$config[\'document\'], 100 keys', $array), 1);
printf("  %-92s %9.3f x\n", '$config[\'document\'] / cfgstore_get(\'document\'): [] also updates the refcount of the object',
    $ratio('$config[\'document\'], 100 keys', 'cfgstore_get(\'document\')'));
target('getString() / get() of the same string', $ratio('$config->getString(\'word\')', '$config->get(\'word\')'), 1.15);
target('getArray() / get() of the array of 100 keys', $ratio('$config->getArray(\'document\')', $array), 1.15);
target('a sealed document of 100 keys / the same in plaintext', $ratio('sealed: $sealed->get(\'document\')', $array), 1.1);
target('a document of 100 keys under a schema / the same without', $ratio('under a schema: $bound->get(\'document\')', $array), 1.1);
target('a merged document of three layers / one without layers', $ratio('three layers: get(\'document\')', $array), 1.05);
target('a read through a view / through the client', $ratio('a view: get(\'document\')', $array), 1.05);
foreach (['a path: get(\'document.setting_1\')', 'a path: get(\'shop.theme.colour\')', 'newest: $config->get(\'document\')'] as $name) {
    target("$name / get() of a key in a request", $ratio($name, $array), 1.3);
}
target('a miss / a hit, both with a default', $ratio('a miss: get(\'none\', null)', 'a hit with a default: get(\'word\', null)'), 1.15);

echo "\nA request, in the process (RINIT, RSHUTDOWN and post_deactivate, called in a loop; a read without the engine's call around it):\n";
$fetchWord = median($net['apcu_fetch(\'word\')']);
[$request, $first] = [median(array_column($requests, 'request')), median(array_map(fn (array $r) => $r['first'] - $r['read'], $requests))];
target(sprintf('start and end of a request that reads nothing (%.0f ns) / apcu_fetch of a short string', $request), $request / $fetchWord, 1);
target(sprintf('what the first read adds when nothing has changed (%.0f ns) / apcu_fetch of a short string', $first), $first / $fetchWord, 0.6);

printf("\nOne document of 100 keys (%d bytes) changes, among %d:\n", strlen(json_encode($document)), OTHERS);
foreach (['read' => 'excluding', 'both' => 'including'] as $part => $word) {
    target(sprintf('its first read, %s the mirror refresh (%.1f µs) / json_decode of it', $word, $changed[$part] / 1000), $changed[$part] / $changed['json_decode'], 2);
}
printf("  the same in the first minute, when each value needs new pages from the kernel: %.1f µs, with the refresh %.1f µs\n",
    $young['read'] / 1000, $young['both'] / 1000);
target('first read of a document that did not change / a first read that decodes', $changed['unchanged'] / $decode, 0.1);
$opened = $plaintext = [];
for ($i = 0; $i < 300; $i++) {
    foreach ([[$sealed, &$opened], [$config, &$plaintext]] as [$client, &$spent]) {
        $client->put('document', ['setting_0' => "again $i"] + $document);
        $client->revision();
        $begin = hrtime(true);
        $x = $client->get('document');
        $spent[] = hrtime(true) - $begin;
    }
    unset($spent);
}
printf("  its first read, sealed: %.1f µs, in plaintext: %.1f µs, median of %d each in turn\n", median($opened) / 1000, median($plaintext) / 1000, count($opened));
printf("  a read of a document that did not change: first %.0f ns, later %.0f ns\n", $changed['unchanged'], $changed['again']);
