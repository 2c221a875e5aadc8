--TEST--
flag() refuses the user in place of the default of a boolean flag, also when the flag is cached
--FILE--
<?php

require __DIR__ . '/setup.inc';

$client = client();
$boolean = ['state' => 'ENABLED', 'variants' => ['on' => true, 'off' => false]];
$flags = [
    'static' => $boolean + ['defaultVariant' => 'on'],
    'rule' => $boolean + ['defaultVariant' => 'off', 'targeting' => ['if' => [['var' => 'staff'], 'on']]],
    'undecided' => $boolean + ['targeting' => ['if' => [['var' => 'staff'], 'on']]],
    'disabled' => ['state' => 'DISABLED'] + $boolean,
    'true' => true,
    'false' => false,
];
foreach ($flags as $name => $flag) {
    $client->put("flags/$name", $flag);
    $values = [$client->flag($name), $client->flag($name, true), $client->flag($name, null)];
    foreach ([$client, $client->view()] as $reader) {
        foreach ([42, 'alice', ['targetingKey' => 42], new ArrayObject()] as $user) {
            $error = failure(fn () => $reader->flag($name, $user));
            echo preg_match('/^InvalidArgumentException: .*third argument/', $error) ? '' : "$name: $error\n";
        }
    }
    echo "$name: ", json_encode([...$values, $client->flag($name, 7, null), $client->flagDetails($name, 7)->value]);
    echo "\n";
}
$client->put('flags/text', ['state' => 'DISABLED', 'variants' => ['a' => 'x']]);
echo json_encode([$client->flag('text', 'mine'), $client->flag('missing', 42)]), "\n";
--EXPECT--
static: [true,true,true,7,7]
rule: [false,false,false,7,7]
undecided: [false,true,null,7,7]
disabled: [false,true,null,7,7]
true: [true,true,true,7,7]
false: [false,false,false,false,false]
["mine",42]
