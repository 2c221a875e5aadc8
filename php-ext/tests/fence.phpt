--TEST--
After the loss of a lock, its holder's writes store nothing, until the lock is released or taken again
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/fence
--FILE--
<?php

require __DIR__ . '/setup.inc';

$client = client();
$first = $client->put('doc', ['a' => 1]);
$client->put('doc', ['a' => 2]);
$client->put('n', 1);
$socket = 'unix://' . ini_get('cfgstore.data_dir') . '/cfgstore.sock';
$writes = [
    'put' => fn () => $client->put('n', 2),
    'put with a ttl' => fn () => $client->put('brief', 2, ttl: 600),
    'put of a field' => fn () => $client->put('doc.a', 3),
    'putBytes' => fn () => $client->putBytes('bytes', 'x'),
    'set' => fn () => $client->set('doc.b', 3),
    'remove' => fn () => $client->remove('doc.b'),
    'delete' => fn () => $client->delete('bytes'),
    'assignment' => fn () => $client['n'] = 3,
    'expire' => fn () => $client->expire('n', 600),
    'transaction' => fn () => $client->transaction()->put('n', 4)->commit(),
    'counter' => fn () => $client->tryIncrement('n', 1, 'none', 0),
    'rollback of a field' => fn () => $client->rollback('doc.a', $first + 1),
    'rollback' => fn () => $client->rollback('doc', $first),
    'another prefix' => fn () => (new Cfgstore\Client(prefix: '/fence/sub/', timeout: 30))->put('n', 1),
    'another address' => fn () => (new Cfgstore\Client(prefix: '/fence/', endpoints: $socket))->put('n', 5),
    'a false condition' => fn () => $client->put('n', 6, ifRevision: 1),
    'a missing key' => fn () => $client->expire('none', 600),
];
$lock = $client->lock('job', 600);
echo 'held: ', json_encode(array_diff(array_map(outcome(...), $writes), ['done'])), "\n";
revoke($lock);
$revision = $client->sync();
echo 'lost: ', json_encode(array_values(array_unique(array_map(outcome(...), $writes)))), "\n";
check('nothing was stored', $client->sync() === $revision);

$put = fn () => outcome($writes['put']);
if (($pid = pcntl_fork()) === 0) {
    exit("a forked child: {$put()}\n");
}
pcntl_waitpid($pid, $status);
echo 'a job: ', outcome(fn () => $client->putJob('queue', 1)), "\n";
$elsewhere = getenv('CFGSTORE_TEST_DIR') . '/fence-other';
php('(new Cfgstore\Client)->put("/n", 1);', ['cfgstore.data_dir' => $elsewhere]);
$other = new Cfgstore\Client(prefix: '/', endpoints: "unix://$elsewhere/cfgstore.sock");
echo 'another store: ', outcome(fn () => $other->put('n', 2)), "\n";
$client->lock('unrelated')->release();
echo "after another lock: {$put()}\n";
outcome($lock->release(...));
echo "released: {$put()}\n";

$kinds = [
    'lock' => fn () => $client->lock('k', 600, 60),
    'readLock' => fn () => $client->readLock('r', 600, 60),
    'writeLock' => fn () => $client->writeLock('w', 600, 60),
    'upgraded' => function () use ($client) {
        ($lock = $client->readLock('u', 600, 60))->upgrade();
        return $lock;
    },
    'semaphore' => fn () => $client->semaphore('s', 2, 600, 60),
    'leader' => fn () => $client->leaderLatch('l', ttl: 600)->awaitLeadership(60),
];
foreach ($kinds as $kind => $take) {
    $lock = $take();
    $held = $put();
    revoke($lock);
    $lost = $put();
    $again = $take();
    echo "$kind: $held, $lost, taken again: {$put()}\n";
    $again->release();
}

$barrier = $client->doubleBarrier('b', 1, 600);
revoke($barrier->lock);
echo "a lost barrier: {$put()}\n";

$client->beginRequest();
revoke($lock = $client->lock('k', 600));
echo "in a unit: {$put()}, ";
$client->endRequest();
echo "after it: {$put()}\n";
revoke($lock = $client->lock('k', 600));
$client->beginRequest();
$again = $client->lock('k', 600, 60);
echo "taken again in a unit: {$put()}, ";
$client->endRequest();
echo "after it: {$put()}\n";
revoke($lock = $client->lock('k', 6));
$client->beginRequest();
echo "a unit under a lost lock: {$put()}\n";
$client->endRequest();

await('the news of the loss', fn () => !$lock->isHeld());
posix_kill($agent = agent_pid(ini_get('cfgstore.data_dir')), SIGSTOP);
echo "a known loss needs no store: {$put()}\n";
posix_kill($agent, SIGCONT);
--EXPECT--
held: {"a false condition":"ConflictException","a missing key":"KeyNotFoundException"}
lost: ["LockLostException"]
ok - nothing was stored
a forked child: done
a job: done
another store: done
after another lock: LockLostException
released: done
lock: done, LockLostException, taken again: done
readLock: done, LockLostException, taken again: done
writeLock: done, LockLostException, taken again: done
upgraded: done, LockLostException, taken again: done
semaphore: done, LockLostException, taken again: done
leader: done, LockLostException, taken again: done
a lost barrier: done
in a unit: LockLostException, after it: done
taken again in a unit: done, after it: done
a unit under a lost lock: LockLostException
a known loss needs no store: LockLostException
