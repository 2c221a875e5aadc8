--TEST--
Without a keyring, a sealed document and its fields are neither the default nor a later layer's value
--FILE--
<?php

require __DIR__ . '/setup.inc';
$prefix = test_prefix();
$cfg = client();
foreach (['sealed/db', 'flags/f'] as $key) {
    $cfg->putBytes($key, '{"$sealed":"v1.k.AAAA.AAAA"}');
}
$cfg->put('plain/db', ['port' => 1, 'tls' => ['on' => true]]);
$cfg->put('own', ['$sealed' => 'very']);
$over = new Cfgstore\Client(layers: ["{$prefix}sealed/", "{$prefix}plain/"], merge: true);
$under = new Cfgstore\Client(layers: ["{$prefix}plain/", "{$prefix}sealed/"], merge: true);
$raw = new Cfgstore\Client($prefix, keyring: '');
$reads = [
    fn () => $cfg->get('sealed/db.port', 0), fn () => $cfg->has('sealed/db.port'), fn () => $cfg['sealed/db.port'] ?? 0,
    fn () => $cfg->view()->getInt('sealed/db.port', 0), fn () => $cfg->getString('sealed/db', ''),
    fn () => $over->get('db.port'), fn () => $under->get('db.password', ''), fn () => $under->get('db.tls'),
    fn () => $cfg->get('sealed/db', 0), fn () => $cfg->getArray('sealed/db'), fn () => $cfg['sealed/db'],
    fn () => $cfg->entry('sealed/db'), fn () => $under->get('db'), fn () => $over->all(), fn () => $cfg->tree(),
    fn () => $cfg->watchValue('sealed/db')->value(), fn () => $cfg->getBytes('sealed/db.port'),
    fn () => $raw->put('sealed/db', $raw->get('sealed/db') + ['user' => 'x']),
];
foreach ($reads as $number => $read) {
    foreach ([failure($read), failure($read)] as $result) {
        echo str_starts_with($result, 'SealedException: ') ? '' : "$number: $result\n";
    }
}
check('an override is certain', $under->get('db.port') === 1);
check('the stored form', $raw->all()['sealed/db'] === json_decode($cfg->getBytes('sealed/db'), true));
check('it exists', $cfg->has('sealed/db') && isset($cfg['sealed/db']));
check('another member of that name', $cfg->get('own.port', 0) === 0);
check('a flag names the cause', str_contains($cfg->flagDetails('f')->message, 'no keyring'));
check('and throws', str_starts_with(failure(fn () => $cfg->flag('f')), 'SealedException: '));
--EXPECT--
ok - an override is certain
ok - the stored form
ok - it exists
ok - another member of that name
ok - a flag names the cause
ok - and throws
