--TEST--
Shared work follows its object and process, outlasts units of work, and tolerates forks and bailouts
--FILE--
<?php

require __DIR__ . '/setup.inc';
$client = client();
$other = php_start('$c = new Cfgstore\Client; $share = $c->share("s", 4, ttl: 600);
    echo json_encode(array_keys($share->rebalance())), "\n";
    while (count($parts = $share->rebalance(60)) > 2);
    $share->rebalance(); fgets(STDIN);
    $c->transaction()->ifHeld(reset($parts))->put("written", 1)->commit();
    posix_kill(getmypid(), SIGKILL);', ['cfgstore.prefix' => test_prefix()]);
echo fgets($other->output);
echo failure(fn () => $client->share('s', parts: 8)), "\n";
$share = $client->share('s', parts: 4, ttl: 600);
$half = $share->rebalance(60);
$client->pin();
fwrite($other->input, "\n");
$all = $share->rebalance(60);
echo json_encode([count($half), array_keys($all), $share->standbyParts(), $client->get('written')]), "\n";
check('its own parts keep their tokens', $all[key($half)]->token === current($half)->token);

$client->beginRequest();
$all = $share->rebalance();
$inner = $client->share('inner', 1, ttl: 600);
$innerLock = $inner->rebalance()[0];
$client->endRequest();
check('a unit ends only the workers that it started', $all[0]->isHeld() && !$innerLock->isHeld());
echo failure($inner->rebalance(...)), "\n";

if (($pid = pcntl_fork()) === 0) {
    exit(failure($share->rebalance(...)) . "\n" . failure($all[0]->release(...)) . "\n");
}
pcntl_waitpid($pid, $status);
$all[1]->release();
check('a released part gets a new token', $share->rebalance()[1]->token > $all[1]->token && $all[0]->isHeld());
unset($share);
check('the parts end with their object', !$all[0]->isHeld());

$share = $client->share('t', 1, ttl: 600);
$lock = $share->rebalance()[0];
register_shutdown_function(fn () => check('a bailout changes nothing', $share->rebalance()[0]->token === $lock->token));
pcntl_async_signals(true);
pcntl_signal(SIGALRM, fn () => eval('function twice() {} function twice() {}'));
pcntl_alarm(1);
$share->rebalance(600);
--EXPECTF--
[0,1,2,3]
InvalidArgumentException: "/share/s" (share): its workers use "parts=4 standbys=0", not "parts=8 standbys=0"; %s
[2,[0,1,2,3],[],1]
ok - its own parts keep their tokens
ok - a unit ends only the workers that it started
LockLostException: lock "/share/inner" (share) is no longer held: it was released; %s
LockLostException: lock "/share/s" (share) belongs to the process that took it, not to its forked child
LockLostException: lock "/share/s" (share), part 0, belongs to the process that took it, not to its forked child
ok - a released part gets a new token
ok - the parts end with their object

Fatal error: Cannot redeclare %a
ok - a bailout changes nothing
