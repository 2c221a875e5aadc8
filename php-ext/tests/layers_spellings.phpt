--TEST--
The first layer that has a value decides, however the layers spell it, and listings agree
--FILE--
<?php

require __DIR__ . '/setup.inc';
$prefix = test_prefix();
[$prod, $base] = [new Cfgstore\Client("{$prefix}prod/"), new Cfgstore\Client("{$prefix}base/")];
$base->put('db.host', 'base');
$base->put('db.pool', ['size' => 1, 'idle' => 1]);
$base->put('queue/host', 'base');
$base->put('queue/port', 1);

foreach ([false, true] as $merge) {
    $config = new Cfgstore\Client(layers: ["{$prefix}prod/", "{$prefix}base/"], merge: $merge);
    $show = function () use ($config) {
        // Listings are cached from their second use on.
        foreach ([1, 2, 3] as $_) {
            $values = [$config->get('db.host'), $config->getBytes('db.host'), $config->all('db.')];
            $lines[] = json_encode([...$values, $config->tree()['queue']]);
        }
        echo implode("\n", array_unique($lines)), "\n";
    };
    $show();
    $prod->put('db', ['host' => 'prod', 'pool' => ['size' => 2]]);
    $prod->put('queue', ['host' => 'prod']);
    $show();
    check('entry', [$config->entry('db.host')->value, $config->entry('db.host')->revision]
        === ['prod', $prod->entry('db')->revision]);
    check('watch', $config->watchValue('db.pool')->value() === $config->get('db.pool'));
    check('section', $config->view()->section('queue')['keys']['port'] === 'queue/port'
        && !isset($config->view()->section('queue')['keys']['host']));
    $prod->delete('db');
    $prod->delete('queue');
}

$prod->put('ini', ['session.name' => 'id']);
check('a field with dots', $prod->get('ini.session.name') === 'id' && $prod->getBytes('ini.session.name') === '"id"');
foreach (['cache' => 'redis', 'cache/10' => 10, 'cache/9' => 9, 'cache//9' => 0] as $key => $value) {
    $prod->put("tree/$key", $value);
}
echo json_encode($prod->tree('tree/'), JSON_UNESCAPED_SLASHES), "\n";
--EXPECT--
["base","\"base\"",{"db.host":"base","db.pool":{"size":1,"idle":1}},{"host":"base","port":1}]
["prod","\"prod\"",{"db.host":"prod","db.pool":{"size":2}},{"host":"prod","port":1}]
ok - entry
ok - watch
ok - section
["base","\"base\"",{"db.host":"base","db.pool":{"size":1,"idle":1}},{"host":"base","port":1}]
["prod","\"prod\"",{"db.host":"prod","db.pool":{"size":2,"idle":1}},{"host":"prod","port":1}]
ok - entry
ok - watch
ok - section
ok - a field with dots
{"cache":{"":"redis","9":9,"10":10},"cache//9":0}
