--TEST--
ifHeld() commits only for the lock holder; a lock whose agent is silent no longer counts as held
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/if_held
cfgstore.timeout=20
--FILE--
<?php
require __DIR__ . '/setup.inc';
$client = client();
$lock = $client->lock('job', ttl: 60.0);
$revision = $client->transaction()->ifHeld($lock)->put('a', 1)->commit();
check('held', $client->get('a') === 1 && $client->revision() === $revision);
echo failure(fn () => $client->transaction()->ifHeld($lock)->ifAbsent('a')->put('a', 2)->commit()), "\n";
check('a transaction with only this condition commits', $client->transaction()->ifHeld($lock)->commit() >= $revision);
$lock->release();
echo failure(fn () => $client->transaction()->ifHeld($lock)->put('a', 3)->commit()), "\n";
$next = $client->lock('job', ttl: 60.0);
echo failure(fn () => $client->transaction()->ifHeld($lock)->put('a', 3)->commit()), "\n";
// The lock also works as a condition for a client with a different prefix.
(new Cfgstore\Client(prefix: '/other/'))->transaction()->ifHeld($next)->put('b', 1)->commit();
$transaction = $client->transaction()->ifHeld($next)->put('a', 4);
$transaction->commit();
echo failure(fn () => $transaction->ifHeld($next)), "\n";
check('rejected transactions wrote nothing', $client->get('a') === 4);

// A hung agent cannot report a lost lock, so the client must assume the loss once the TTL may have expired.
$long = $client->lock('long', ttl: 600.0);
$short = $client->lock('short', ttl: 3.0);
check('both are held', $short->isHeld() && $long->isHeld());
posix_kill(agent_pid(getenv('CFGSTORE_TEST_DIR') . '/if_held'), SIGSTOP);
await('the short lock to expire', fn () => !$short->isHeld());
check('the lock with the long TTL is still held', $long->isHeld());
echo failure(fn () => $short->release()), "\n";
posix_kill(agent_pid(getenv('CFGSTORE_TEST_DIR') . '/if_held'), SIGCONT);
await('the agent', fn () => $client->withLock('short', fn () => true, ttl: 3.0, wait: 20.0));
?>
--EXPECTF--
ok - held
ConflictException: %s"/if_held/a"%s
ok - a transaction with only this condition commits
LockLostException: lock "/_cfgstore/lock/%s is no longer held: its key is gone; stop the protected work and acquire the lock again
LockLostException: lock "/_cfgstore/lock/%s is no longer held: its key is gone; stop the protected work and acquire the lock again
InvalidArgumentException: the transaction is already committed; begin a new one
ok - rejected transactions wrote nothing
ok - both are held
ok - the lock with the long TTL is still held
LockLostException: lock "/if_held/short" is no longer held: the agent that keeps it has been silent for so long that its lease may have expired; stop the protected work and acquire the lock again
