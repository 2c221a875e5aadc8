--TEST--
flags take PHP's values as their context, follow changes, and give the default after a fault
--FILE--
<?php

require __DIR__ . '/setup.inc';

$client = client();
$put = fn (string $name, array $variants, ?array $rule = null) => $client->put(
    "flags/$name",
    ['state' => 'ENABLED', 'variants' => $variants, 'defaultVariant' => 'a', 'targeting' => $rule],
);
$put('plan', ['a' => ['free'], 'b' => ['paid']], ['if' => [['in' => ['pro', ['var' => 'user.plans']]], 'b']]);
$put('size', ['a' => 3]);
$plans = ['basic', 'pro'];
$loop = [];
$loop[0] = &$loop;
$contexts = [
    'a list' => ['user' => ['plans' => $plans], 'unread' => new stdClass()],
    'a reference' => ['user' => ['plans' => &$plans]],
    'bytes' => ['user' => ['plans' => "\xff pro"]],
    'a map' => ['user' => ['plans' => [1 => 'pro']]],
    'none' => null,
    'an object' => new ArrayObject(),
    'an inner object' => ['user' => new stdClass()],
    'a cycle' => ['user' => ['plans' => $loop]],
    'too much' => ['user' => ['plans' => range(1, 5000)]],
];
foreach ($contexts as $name => $context) {
    $details = $client->flagDetails('plan', [], $context);
    $same = [$client->flag('plan', [], $context), $client->view()->flag('plan', context: $context, default: [])];
    $shown = $same === [$details->value, $details->value] ? $details->value : $same;
    echo "$name: ", json_encode($shown), ' ', $details->error ?? $details->reason, "\n";
}
foreach ([0, 0.5, null, false, 'x'] as $default) {
    $twice = [$client->flag('size', $default), $client->flag('size', $default)];
    echo json_encode($twice, JSON_PRESERVE_ZERO_FRACTION), "\n";
}

$view = $client->view();
$put('size', ['a' => 4]);
$value = $client->flag('plan', []);
$value[] = 'changed';
$show = fn (mixed ...$values) => print(json_encode($values) . "\n");
$show($view->flag('size', 0), $client->flag('size', 0), $view->flag('size', 0), $client->flag('plan', []));
$client->delete('flags/size');
$show($client->flag('size', 0), $client->flag('size'), $client->flag(''), $client->get('flags/plan.state'));

ini_set('cfgstore.timeout', '0.05');
$away = new Cfgstore\Client(endpoints: 'unix:///nonexistent/cfgstore.sock');
$show($away->flag('size', 7), $away->flagDetails('size')->error);
--EXPECT--
a list: ["paid"] TARGETING_MATCH
a reference: ["paid"] TARGETING_MATCH
bytes: ["paid"] TARGETING_MATCH
a map: ["free"] DEFAULT
none: ["free"] DEFAULT
an object: [] INVALID_CONTEXT
an inner object: [] INVALID_CONTEXT
a cycle: [] INVALID_CONTEXT
too much: [] INVALID_CONTEXT
[3,3]
[3.0,3.0]
[3,3]
[false,false]
["x","x"]
[3,4,3,["free"]]
[0,false,false,"ENABLED"]
[7,"GENERAL"]
