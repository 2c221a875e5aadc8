--TEST--
A key that expires leaves no lease behind, however it ends, and outlasts a restart of the store
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/expiring
--FILE--
<?php

require __DIR__ . '/setup.inc';
$client = client();
$leases = fn () => preg_match_all('/^[0-9a-f]{16}$/m', cfgctl('lease', 'list'));

$client->bindSchema('checked', ['type' => 'integer']);
$client->put('kept', 1, ttl: 6000);
$endings = [
    'a put' => fn () => $client->put('k', 2),
    'a delete' => fn () => $client->delete('k'),
    'another client' => fn () => cfgctl('del', test_prefix() . 'k'),
    'a shorter time' => fn () => $client->expire('k', 5.5),
    'a conflict' => fn () => [failure(fn () => $client->put('k', 2, 0, ttl: 6000)), $client->delete('k')],
    'a schema' => fn () => [failure(fn () => $client->put('checked', 'x', ttl: 6000)), $client->delete('k')],
];
foreach ($endings as $name => $end) {
    $client->put('k', 1, ttl: 6000);
    $before = $leases();
    $end();
    await("the lease to end after $name", fn () => $leases() === 1);
    check($name, $before === 2);
}

// A lease that a client has granted for its own purposes may get new keys.
cfgctl('lease', 'grant', '6000');
$client->transaction()->put('first', 1, 6000)->putBytes('second', 'x', 6000)->commit();
$client->delete('first');
await('the lease of the first key to end', fn () => $leases() === 3);
cfgctl('stop');
$client->sync();
check('the other keys stay', $client->ttl('kept') > 5000 && $client->ttl('second') > 5000 && $leases() === 3);

foreach ([0, -1, NAN, INF] as $ttl) {
    echo failure(fn () => $client->put('kept', 2, ttl: $ttl)), "\n";
}
$many = $client->transaction();
array_map(fn ($n) => $many->put("many/$n", $n, 60), range(0, 128));
echo failure($many->commit(...)), "\n";
check('nothing has changed', $client->get('kept') === 1 && $leases() === 3);
--EXPECT--
ok - a put
ok - a delete
ok - another client
ok - a shorter time
ok - a conflict
ok - a schema
ok - the other keys stay
InvalidArgumentException: ttl is 0.0; expected seconds, more than 0 and at most 315360000 (ten years)
InvalidArgumentException: ttl is -1.0; expected seconds, more than 0 and at most 315360000 (ten years)
InvalidArgumentException: ttl is NaN; expected seconds, more than 0 and at most 315360000 (ten years)
InvalidArgumentException: ttl is inf; expected seconds, more than 0 and at most 315360000 (ten years)
TooLargeException: a transaction may write at most 128 keys with a ttl; split it
ok - nothing has changed
