--TEST--
Stack traces do not show values
--INI--
zend.exception_ignore_args=0
zend.exception_string_param_max_len=100
--FILE--
<?php
require __DIR__ . '/setup.inc';
$client = client();
$client->put('password', 'old');
$calls = [
    'constructor' => fn () => new Cfgstore\Client(password: 'hunter2'),
    'put' => fn () => $client->put('password', 'hunter2', ifRevision: 1),
    'putBytes' => fn () => $client->putBytes('password', 'hunter2', ifRevision: 1),
    'offsetSet' => fn () => $client->offsetSet('', 'hunter2'),
    'checkValue' => fn () => $client->checkValue("\xff", ['hunter2', NAN]),
    'setNotification' => fn () => $client->setNotification('x', ['url' => 'hunter2', 'x' => NAN]),
    'getString' => fn () => $client->getString('', 'hunter2'),
    'getBytes' => fn () => $client->getBytes('', 'hunter2'),
    'cfgstore_get' => fn () => cfgstore_get('', 'hunter2'),
    'transaction put' => fn () => $client->transaction()->put('', 'hunter2'),
    'transaction putBytes' => fn () => $client->transaction()->putBytes('', 'hunter2'),
];
foreach ($calls as $name => $call) {
    try {
        $call();
        echo "$name did not fail\n";
    } catch (Cfgstore\Exception\ExceptionInterface $e) {
        // PHP 8.1 cannot hide an argument.
        $shown = print_r($e->getTrace()[0], true) . $e;
        check($name, PHP_VERSION_ID < 80200 || !str_contains($shown, 'hunter2'));
    }
}
?>
--EXPECT--
ok - constructor
ok - put
ok - putBytes
ok - offsetSet
ok - checkValue
ok - setNotification
ok - getString
ok - getBytes
ok - cfgstore_get
ok - transaction put
ok - transaction putBytes
