--TEST--
A request reads all candidates of a release or none, in every way of reading, and keeps its lot
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/release_reads
--FILE--
<?php

require __DIR__ . '/setup.inc';
require __DIR__ . '/keyring.inc';
require __DIR__ . '/releases.inc';
use Cfgstore\Client;

$client = new Client('/p/');
$client->transaction()->put('n', 1)->put('db', ['host' => 'old'])->put('gone', 1)->put('same', 0)->commit();
$stored = $client->entry('n');
$candidates = ['n' => 2, 'db' => ['host' => 'new'], 'gone' => null, 'mail.port' => 5];
$release = start_release($client, $candidates, ['50%', '100%']);

$reads = [
    fn ($from) => $from->get('n') === 2,
    fn ($from) => $from->getInt('n') === 2,
    fn ($from) => $from->getArray('db') === ['host' => 'new'],
    fn ($from) => $from->getString('db.host') === 'new',
    fn ($from) => $from->get('mail.port', null) === 5,
    fn ($from) => $from->getBytes('n') === '2',
    fn ($from) => $from->has('mail.port'),
    fn ($from) => !$from->has('gone'),
    fn ($from) => $from->entry('n')->value === 2,
    fn ($from) => array_keys($from->all()) === ['db', 'mail.port', 'n', 'same'],
    fn ($from) => $from->tree()['n'] === 2,
    fn ($from) => $from->cacheKey() !== (string) $from->revision(),
    fn () => $client['n'] === 2,
    fn () => isset($client['mail.port']),
    fn () => cfgstore_get('/p/n') === 2,
];
mt_srand(1);
show('every read agrees', in_units($client, function () use ($client, $reads) {
    [$view, $groups] = [$client->view(), []];
    shuffle($reads);
    foreach ([...$reads, ...$reads] as $read) {
        $groups[] = $read(mt_rand(0, 1) ? $client : $view);
    }
    return array_unique($groups);
}, 300));
show('listed', in_units($client, (new Client())->all(...)));
show('keys', in_units($client, fn () => $client->status()->keys));
show('a script', [json_encode([$client->all(), $client->cacheKey() === (string) $client->revision()]) => 1]);
show('the lot ignores mt_srand()', in_units($client, fn () => mt_srand(1) ?? $client->get('n')));
show('a cache key fixes the lot', in_units($client, fn () => [strstr($client->cacheKey(), '_'), $client->get('n')]));
show('not of another prefix', in_units($client, fn () => strstr((new Client('/q/'))->cacheKey(), '_')));

$other = new Client('/p/', keyring: write_keyring(ini_get('cfgstore.data_dir') . '.keys', ['a' => random_bytes(32)]));
show('two stores share the lot', in_units($client, fn () => [$client->get('n'), $other->get('n')]));
show('a write and a refresh keep it', in_units($client, fn () => [
    $client->get('n'), $client->put('same', 0) && $client->refresh() ? $client->getString('db.host') : '',
], 40));

begin_with($client, 'n', 2);
[$entry, $canaryView] = [$client->entry('n'), $client->view()];
check('a candidate has its own revision', [$entry->revision, $entry->createRevision, $entry->version]
    === [$release->revision, $stored->createRevision, 2]);
begin_with($client, 'n', 1);
check('a view keeps the lot of its request', [$canaryView->get('n'), $client->get('n'), $canaryView->get('db.host'),
    $client->get('db.host')] === [2, 1, 'new', 'old']);
$watch = $client->subscribe('n');
$release->advance();
check('a later step keeps it', $client->get('n') === 1 && $client->get('db.host') === 'old');
show('the next requests', in_units($client, fn () => $client->get('n')));

foreach (['off', 'host', 'canary', 'request'] as $mode) {
    echo "$mode ", php('echo cfgstore_get("/p/n");', ['cfgstore.release' => $mode]), "\n";
}
echo failure(fn () => ini_set('cfgstore.release', 'all')), "\n";
$release->withdraw();
show('withdrawn', in_units($client, fn () => [$client->all(), $client->get('db.host')]));
$client->put('n', 3);
check('a watch sees no candidate', $watch->next(60.0)->value === 3);

// Each layer is in a release of its own.
(new Client())->transaction()->put('/top/d', ['a' => 0])->put('/base/d', ['b' => 0])->commit();
start_release(new Client('/top/'), ['d' => null]);
start_release(new Client('/base/'), ['d' => ['b' => 1], 'new' => 1]);
foreach ([false, true] as $merge) {
    $layered = new Client(layers: ['/top/', '/base/'], merge: $merge);
    show('layers', in_units($client, fn () => [$layered->get('d.b', null), $layered->all()], 200));
}

start_release($other, ['secret' => 'new']);
show('sealed', in_units($client, fn () => [
    $other->get('secret', null), str_contains($client->getBytes('secret', ''), '$sealed'),
]));
--EXPECT--
every read agrees: [false] or [true]
listed: {"/p/db":{"host":"new"},"/p/mail.port":5,"/p/n":2,"/p/same":0} or {"/p/db":{"host":"old"},"/p/gone":1,"/p/n":1,"/p/same":0}
keys: 4
a script: [{"db":{"host":"old"},"gone":1,"n":1,"same":0},true]
the lot ignores mt_srand(): 1 or 2
a cache key fixes the lot: ["_1",2] or [false,1]
not of another prefix: false
two stores share the lot: [1,1] or [2,2]
a write and a refresh keep it: [1,"old"] or [2,"new"]
ok - a candidate has its own revision
ok - a view keeps the lot of its request
ok - a later step keeps it
the next requests: 2
off 1
host 2
canary 2
request 2
InvalidArgumentException: cfgstore.release cannot be "all": expected "auto", "off", "request", "host" or "canary"
withdrawn: [{"db":{"host":"old"},"gone":1,"n":1,"same":0},"old"]
ok - a watch sees no candidate
layers: [0,{"d":{"b":0}}] or [1,{"d":{"b":1},"new":1}] or [null,{"d":{"a":0},"new":1}] or [null,{"d":{"a":0}}]
layers: [0,{"d":{"b":0,"a":0}}] or [0,{"d":{"b":0}}] or [1,{"d":{"b":1,"a":0},"new":1}] or [1,{"d":{"b":1},"new":1}]
sealed: ["new",true] or [null,false]
