--TEST--
Arguments follow PHP's own rules for weak and strict types
--FILE--
<?php
require __DIR__ . '/setup.inc';
$client = client();
$revision = $client->put(12, 'value', '0', 34);
var_dump($client->history(12, '1', 0, toTime: time() + 3600)[0]->comment, $client->getInt('absent', '7'), $client[12]);
var_dump(count($client->all(null)));
foreach ([
    fn () => $client->put('k', 1, 'x'),
    fn () => $client->put('k'),
    fn () => $client->has('k', 1),
    fn () => $client->getBytes('k', []),
    fn () => $client->retryDeadLetters('n', null),
    fn () => $client->transaction()->ifHeld($client),
    fn () => new Cfgstore\Client(endpoints: $client),
    fn () => new Cfgstore\Client(timeout: 'x'),
    fn () => eval('declare(strict_types=1); $GLOBALS["client"]->delete(12);'),
    fn () => eval('declare(strict_types=1); $GLOBALS["client"]->all(null);'),
    fn () => clone $client,
] as $call) {
    echo failure($call), "\n";
}
?>
--EXPECTF--
string(2) "34"
int(7)
string(5) "value"

Deprecated: Cfgstore\Client::all(): Passing null to parameter #1 ($prefix) of type string is deprecated in %s
int(1)
TypeError: Cfgstore\Client::put(): Argument #3 ($ifRevision) must be of type ?int, string given
ArgumentCountError: Cfgstore\Client::put() expects at least 2 arguments, 1 given
ArgumentCountError: Cfgstore\Client::has() expects exactly 1 argument, 2 given
TypeError: Cfgstore\Client::getBytes(): Argument #2 ($default) must be of type ?string, array given
TypeError: Cfgstore\Client::retryDeadLetters(): Argument #2 ($ids) must be of type array, null given
TypeError: Cfgstore\Transaction::ifHeld(): Argument #1 ($lock) must be of type Cfgstore\Lock, Cfgstore\Client given
TypeError: Cfgstore\Client::__construct(): Argument #2 ($endpoints) must be of type array|string|null, Cfgstore\Client given
TypeError: Cfgstore\Client::__construct(): Argument #3 ($timeout) must be of type ?float, string given
TypeError: Cfgstore\Client::delete(): Argument #1 ($key) must be of type string, int given
TypeError: Cfgstore\Client::all(): Argument #1 ($prefix) must be of type string, null given
Error: Trying to clone an uncloneable object of class Cfgstore\Client
