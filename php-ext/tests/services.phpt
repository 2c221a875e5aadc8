--TEST--
Look-ups of services are cached, weighted and safe across requests, forks and bailouts
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/services
--FILE--
<?php

require __DIR__ . '/setup.inc';
$client = client();
$services = $client->services();
/** Registers until the store has the instance. */
$register = fn (...$arguments) =>
    await('a registration', fn () => $services->register(...$arguments) && !$services->pending());
$register('pay', 1, ['a'], id: 'light', meta: [], weights: ['passing' => 1]);
$register('pay', port: 2, id: 'heavy', address: 'pay.example', meta: ['zone' => 'b'], weights: ['passing' => 3]);
echo json_encode(array_diff_key($services->find('pay')[0], ['host' => 0])), "\n";

// 4,000 draws have a standard deviation of 27.
$counts = array_count_values(array_map(fn () => $services->pick('pay')['id'], range(1, 4000)));
check('weights', abs($counts['light'] - 1000) < 300);
$list = $services->find('pay');
$list[0]['port'] = $list[1]['tags'][] = 9;
check('a result is a copy', array_column($services->find('pay'), 'port') === [2, 1]
    && $services->pick('pay', ['a'])['tags'] === ['a']);
check('named arguments', count($services->find('pay', fallback: true)) === 2
    && $services->pick('pay', datacenter: 'dc1')['datacenter'] === 'dc1');
$tagLists = [[], ['a'], ['b'], ['a', 'b'], [1 => 'a'], [1 => 'b'], ['A', 'a']];
$sizes = array_map(fn ($tags) => count($services->find('pay', $tags)), [...$tagLists, ...$tagLists]);
check('the cache tells tags apart', implode($sizes) === '21001012100101');

$root = new Cfgstore\Client(prefix: '');
$root->put('/services/pay/timeout', 3);
$root->put('/services/pay/forged@host', $list[0]);
check('other keys are no instances', count($services->find('pay')) === 2);
$count = fn ($number) => count($services->find("none-$number")) + count($services->find('pay', ["$number"]));
$found = array_map($count, range(1, 1100));
check('more look-ups than the cache holds', array_sum($found) === 0 && count($services->find('pay')) === 2);

$draws = explode("\n", trim(php(<<<'PHP'
    $services = (new Cfgstore\Client())->services();
    $services->pick('pay');
    $child = pcntl_fork();
    $child && pcntl_wait($status);
    echo implode(array_map(fn () => $services->pick('pay')['port'], range(1, 200))), "\n";
    PHP)));
check('a child draws its own numbers', count(array_unique($draws)) === 2 && strlen(implode($draws)) === 400);

// php-cgi -T serves all requests in one process. A numeric key forces the engine's decoder, which uses request memory.
$register('large', meta: [7 => str_repeat('x', 15000)]);
foreach (range(1, 19) as $copy) {
    $value = ['id' => "$copy"] + $services->pick('large');
    $root->put("/services/large/$copy@" . rawurlencode($value['host']), ['meta' => (object) $value['meta']] + $value);
}
$code = <<<'PHP'
    $services = (new Cfgstore\Client())->services();
    $before = $services->pick('counter')['port'] ?? 0;
    $kept = $services->find('counter');
    do { $services->register('counter', $before + 1); } while ($services->pending());
    $isRight = $services->pick('counter')['port'] === $before + 1 && ($kept[0]['port'] ?? 0) === $before;
    register_shutdown_function(function () use ($services, $isRight) {
        ini_set('memory_limit', '-1');
        echo $isRight && count($services->find('large')) === 20 ? "fine\n" : "BROKEN\n";
    });
    ini_set('memory_limit', '2M');
    while (memory_get_usage() < 1_850_000) { $ballast[] = str_repeat('x', 4000); }
    $result = match ($before % 3) {
        0 => $services->find('large'),
        1 => $services->pick('large', datacenter: 'dc1'),
        2 => iterator_to_array($services->watch('large', timeout: 0.0)),
    };
    PHP;
putenv('USE_ZEND_ALLOC=1'); // valgrind turns it off, and memory_limit with it
foreach (['immutable', 'refcounted'] as $mode) {
    $output = php($code, ['cfgstore.value_mode' => $mode], true, ['-q', '-T', '6']);
    $ok = substr_count($output, "fine\n") === 6 && substr_count($output, 'Allowed memory size') >= 4;
    check("requests with $mode values", $ok);
    echo $ok ? '' : $output;
}

$mistakes = [
    fn () => $services->find(),
    fn () => $services->pick('pay', 'a'),
    fn () => $services->find('pay', [1]),
    fn () => $services->find("\xff"),
    fn () => $services->watch('pay', timeout: -1),
    fn () => $services->maintain('light'),
    fn () => $services->register('pay', check: ['ttl' => 'soon']),
];
foreach ($mistakes as $call) {
    echo failure($call), "\n";
}
--EXPECT--
{"service":"pay","id":"heavy","address":"pay.example","port":2,"status":"passing","tags":[],"meta":{"zone":"b"},"weights":{"passing":3,"warning":1},"checks":[],"host_address":"127.0.0.1","has_own_address":true}
ok - weights
ok - a result is a copy
ok - named arguments
ok - the cache tells tags apart
ok - other keys are no instances
ok - more look-ups than the cache holds
ok - a child draws its own numbers
ok - requests with immutable values
ok - requests with refcounted values
ArgumentCountError: Cfgstore\Services::find() expects at least 1 argument, 0 given
TypeError: Cfgstore\Services::pick(): Argument #2 ($tags) must be of type array, string given
InvalidArgumentException: $tags has a value of type int; expected strings
InvalidArgumentException: $name is not UTF-8
InvalidArgumentException: timeout is negative; expected seconds, or null to watch without end
ArgumentCountError: Cfgstore\Services::maintain() expects exactly 2 arguments, 1 given
InvalidArgumentException: the registration is not valid: check: "soon" is not a duration; write it as in 10m, 1h30m or 250ms
