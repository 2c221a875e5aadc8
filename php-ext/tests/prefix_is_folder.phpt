--TEST--
A prefix or layer that is no folder is refused, and an address is not quoted
--FILE--
<?php

use Cfgstore\Client;

require __DIR__ . '/setup.inc';

$client = client();
foreach (['/shop/prod', 'v2', '/café', 'https://user:hunter2@config:2379/', 'user:hunter2@config'] as $prefix) {
    $errors = [
        failure(fn () => new Client($prefix)),
        failure(fn () => new Client($prefix, timeout: 1)),
        failure(fn () => new Client(layers: ['/base/', $prefix])),
        failure(fn () => $client->withPrefix($prefix)),
    ];
    ini_set('cfgstore.prefix', $prefix);
    foreach ([fn () => new Client(), fn () => cfgstore_get('a', 1)] as $call) {
        $errors[] = str_replace('cfgstore.prefix: ', '', failure($call));
    }
    echo implode("\n", array_unique($errors)), "\n";
}
check('a client with its own prefix ignores the setting', (new Client(test_prefix()))->get('a', 1) === 1);
$client->withPrefix('tenant:')->withPrefix('')->put('a', 2);
check('any separator will do', $client->get('tenant:a') === 2);
--EXPECTF--
InvalidArgumentException: the prefix "/shop/prod" is not a folder; end it with a slash: "/shop/prod/"
InvalidArgumentException: the prefix "v2" is not a folder; end it with a slash: "v2/"
InvalidArgumentException: the prefix "/café" is not a folder; end it with a slash: "/café/"
InvalidArgumentException: the prefix is the address of a server; pass that as the endpoints (in PHP, %s as the prefix
InvalidArgumentException: the prefix is not a folder; end it with a slash
ok - a client with its own prefix ignores the setting
ok - any separator will do
