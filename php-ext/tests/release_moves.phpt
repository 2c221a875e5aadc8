--TEST--
A request whose write passes the start or the withdrawal of a release still reads all candidates or none
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/release_moves
--FILE--
<?php

require __DIR__ . '/setup.inc';
require __DIR__ . '/releases.inc';
use Cfgstore\Client;

[$client, $other] = [new Client('/p/'), new Client('/q/')];
// With a large mirror, the process gives up its files and the steps between requests.
(new Client())->put('/ballast', str_repeat('x', 200_000));
$client->transaction()->put('a', 1)->put('db', ['n' => 1])->put('gone', 1)->commit();
$start = fn () => start_release($client, ['a' => 2, 'db' => ['n' => 2], 'gone' => null, 'new' => 2], ['100%']);
$print = function (string $what) use ($client) {
    $single = array_map(fn ($name) => $client->get($name, 0), ['a', 'db.n', 'gone', 'new']);
    $group = $client->cacheKey() === (string) $client->revision() ? 'stable' : 'canary';
    echo "$what: ", implode($single), ' ', json_encode($client->all()), " $group\n";
};
$withdrawn = function () use ($client, $start) {
    $release = $start();
    begin_with($client, 'a', 2);
    $release->withdraw();
};

begin_with($client, 'a', 1);
$release = $start();
$client->refresh();
$print('past the start');
$client->beginRequest();
$print('the next request');

$release->withdraw();
$print('past the withdrawal');
$other->put('k', 1);
$client->delete('unrelated');
check('the own write is there', $other->get('k') === 1);
$print('after other writes');
$view = $client->view();
$client->beginRequest();
$print('the next request');
check('a view keeps the candidates', [$view->get('db.n'), $client->get('db.n')] === [2, 1]);

$release = $start();
begin_with($other, 'k', 1);
$release->withdraw();
$print('no lot before the withdrawal');

$withdrawn();
$client->get('db.n');
$client->refresh();
$print('after refresh()');

$withdrawn();
$write = fn () => $client->put('a', 1, ifRevision: $client->entry('a')->revision);
echo strtok(failure($write), ':'), "\n";
$write();
$print('after a conflict');

$calls = [
    'a lock' => fn () => $other->lock('l')->release(),
    'a deletion' => fn () => $client->delete('new'),
    'a transaction' => fn () => $client->transaction()->delete('new')->commit(),
    'a rollback' => fn () => $client->rollback('new', $client->revision()),
];
foreach ($calls as $name => $call) {
    $withdrawn();
    $client->get('new');
    $call();
    $print("after $name");
}

$withdrawn();
$client->put('a', 3);
$print('a written key');

$release = $start();
begin_with($client, 'a', 2);
$release->advance();
$print('past the publication');
$client->delete('new');
check('a published key can be deleted', !$client->has('new'));
--EXPECT--
past the start: 1110 {"a":1,"db":{"n":1},"gone":1} stable
the next request: 2202 {"a":2,"db":{"n":2},"new":2} canary
past the withdrawal: 2202 {"a":2,"db":{"n":2},"new":2} canary
ok - the own write is there
after other writes: 2202 {"a":2,"db":{"n":2},"new":2} canary
the next request: 1110 {"a":1,"db":{"n":1},"gone":1} stable
ok - a view keeps the candidates
no lot before the withdrawal: 1110 {"a":1,"db":{"n":1},"gone":1} stable
after refresh(): 1110 {"a":1,"db":{"n":1},"gone":1} stable
ConflictException
after a conflict: 1110 {"a":1,"db":{"n":1},"gone":1} stable
after a lock: 1110 {"a":1,"db":{"n":1},"gone":1} stable
after a deletion: 1110 {"a":1,"db":{"n":1},"gone":1} stable
after a transaction: 1110 {"a":1,"db":{"n":1},"gone":1} stable
after a rollback: 1110 {"a":1,"db":{"n":1},"gone":1} stable
a written key: 3110 {"a":3,"db":{"n":1},"gone":1} stable
past the publication: 2202 {"a":2,"db":{"n":2},"new":2} stable
ok - a published key can be deleted
