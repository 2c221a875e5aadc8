--TEST--
Writes by path are atomic beside other writers, pass schemas, and keep a sealed value sealed
--FILE--
<?php

require __DIR__ . '/setup.inc';
require __DIR__ . '/keyring.inc';
$client = client();
$prefix = test_prefix();

$client->put('shared', []);
$times = getenv('CFGSTORE_VALGRIND') ? 2 : 25;
$writers = array_map(fn ($name) => php_start("
    for (\$n = 0; \$n < $times; \$n++) {
        (new Cfgstore\\Client('$prefix'))->set(\"shared.$name.n\$n\", \$n);
    }"), ['a', 'b', 'c']);
foreach ($writers as $writer) {
    echo stream_get_contents($writer->output);
}
check('no change is lost', count($client->get('shared'), COUNT_RECURSIVE) === 3 + 3 * $times);

$client->put('db', ['port' => 1]);
$client->bindSchema('db', ['properties' => ['port' => ['type' => 'integer']]]);
echo strtok(failure(fn () => $client->set('db.port', 'x')), ':'), "\n";
$client->set('db.port', 2, comment: 'moved');
echo json_encode([$client->get('db'), $client->history('db', 1)[0]->comment]), "\n";

$client->put('a', ['x' => 1]);
$dotted = $client->withPrefix('a.b/');
$dotted->set('k', 1);
check('a dot in the prefix separates nothing', $client->get('a') === ['x' => 1] && $dotted->all() === ['k' => 1]);

$keys = ['one' => random_bytes(32)];
$with = fn (string $name, string $pattern) => new Cfgstore\Client(
    $prefix,
    keyring: write_keyring(getenv('CFGSTORE_TEST_DIR') . "/set-$name.json", $keys, [$pattern]),
);
$sealed = $with('covering', "{$prefix}secret*");
$sealed->put('secret', ['user' => 'shop', 'password' => 'old horse']);
$sealed->set('secret.password', 'new horse');
$sealed->remove('secret.user');
$sealed->expire('secret', 600);
echo json_encode($sealed->get('secret')), "\n";
$stored = $client->getBytes('secret');
check('it is still sealed', str_starts_with($stored, '{"$sealed"') && !str_contains($stored, 'horse'));
echo failure(fn () => $client->set('secret.password', 'plain')), "\n";
echo failure(fn () => $with('other', '/other/*')->set('secret.password', 'plain')), "\n";
check('and unchanged', $client->getBytes('secret') === $stored);
--EXPECT--
ok - no change is lost
SchemaException
[{"port":2},"moved"]
ok - a dot in the prefix separates nothing
{"password":"new horse"}
ok - it is still sealed
SealedException: key "/set/secret" is sealed; change it with a keyring whose patterns cover it
SealedException: key "/set/secret" is sealed; change it with a keyring whose patterns cover it
ok - and unchanged
