<?php

// Evaluates a flag for three users, and releases a change to half of all users. People write flags with `cfgctl flag`.

$config = new Cfgstore\Client(prefix: '/example/flag/');
$config->put('flags/checkout', [
    'state' => 'ENABLED',
    'variants' => ['on' => true, 'off' => false],
    'defaultVariant' => 'off',
    'targeting' => ['fractional' => [['on', 50], ['off', 50]]],
]);
foreach (['alice', 'bob', 42] as $user) {
    echo "$user: ", $config->flag('checkout', false, $user) ? "new\n" : "old\n";
}
echo $config->flagDetails('chekout')->message, "\n";

$id = $config->transaction()->put('theme', 'dark')->propose('Try the dark theme');
$change = $config->changeSet($id)->release(steps: ['users:50%', 'users:100%'], manual: true);
foreach (['alice', 'bob', 'alice', 'bob'] as $user) {
    $config->beginRequest();
    $config->setSubject($user);
    echo "$user: ", $config->get('theme', 'light'), "\n";
    $config->endRequest();
}
$change->withdraw('Only an example');
