--TEST--
The values of keys that are gone are freed without another read of them, and other values stay decoded
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/memory_of_gone_keys
memory_limit=512M
--FILE--
<?php

require __DIR__ . '/setup.inc';

// Each list takes 2 MiB as a PHP array.
$lists = getenv('CFGSTORE_VALGRIND') ? 2 : 20;
$list = '[0' . str_repeat(',0', 70_000) . ']';
$client = new Cfgstore\Client();
$other = new Cfgstore\Client(prefix: 'other/');
$client->putBytes('kept', $list);
$client->get('kept');
$start = memory_get_usage();

for ($n = 0; $n < $lists; $n++) {
    $client->putBytes("brief/$n", $list);
    $client->get("brief/$n");
    $client->delete("brief/$n");
}
check('keys that come and go', memory_get_usage() - $start < 12 << 20);

for ($n = 0; $n < $lists; $n++) {
    $other->putBytes("$n", "{\"list\":$list}");
    $other->get("$n.list");
}
for ($n = 0; $n < $lists; $n++) {
    $n % 2 ? $client->delete("other/$n") : $client->put("other/$n", 0);
}
await('the end of values that another client has read', fn () => !$client->has('none')
    && memory_get_usage() - $start < 1 << 20);
$before = memory_get_usage();
$kept = $client->get('kept');
check('a key that stays', count($kept) === 70_001 && memory_get_usage() - $before < 1 << 20);

// A worker reads 120 MiB of immutable values, and deletes their keys. Then it reads 9 MiB, which makes a sweep due.
$code = <<<'PHP'
$client = new Cfgstore\Client(prefix: 'worker/');
$memory = preg_match('/RssAnon:\s*(\d+)/', file_get_contents('/proc/self/status'), $found) * $found[1] >> 10;
if ($client->has('memory')) {
    $growth = $memory - $client->get('memory');
    exit(getenv('CFGSTORE_VALGRIND') || $growth < 64 + 9 + 8 ? 'bounded' : "$growth MiB");
}
$client->put('memory', $memory);
foreach (getenv('CFGSTORE_VALGRIND') ? [2, 9] : [112, 9] as $round => $lists) {
    for ($n = 0; $n < $lists; $n++) {
        $client->putBytes("$round/$n", '[0' . str_repeat(',0', 70_000) . ']');
        $client->get("$round/$n");
    }
    for ($n = 0; $round === 0 && $n < $lists; $n++) {
        $client->delete("$round/$n");
    }
}
PHP;
echo strtok(php($code, ['cfgstore.value_mode' => 'immutable'], true, ['-q', '-T', '2']), "\n");
--EXPECT--
ok - keys that come and go
ok - a key that stays
bounded
