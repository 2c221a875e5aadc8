--TEST--
A lock fences its fiber and that fiber's children, and a wait for this thread's own lock is refused at once
--FILE--
<?php

require __DIR__ . '/setup.inc';

$client = client();
$put = fn () => outcome(fn () => $client->put('n', 1));
$writer = fn () => new Fiber(function () use ($put) {
    while (true) {
        Fiber::suspend($put());
    }
});

($sibling = $writer())->start();
$holder = new Fiber(function () use ($client, $put, $writer, $sibling, &$child) {
    revoke($lock = $client->lock('a', 600));
    echo "the holder: {$put()}\n";
    echo 'a fiber that it starts: ', ($child = $writer())->start(), "\n";
    echo 'a fiber that it resumes: ', $sibling->resume(), "\n";
    Fiber::suspend();
    echo "after another fiber has taken the lock: {$put()}\n";
    outcome($lock->release(...));
});
$holder->start();
echo "the main code: {$put()}\n";
echo 'a sibling: ', $sibling->resume(), "\n";
echo 'the child, resumed by another: ', $child->resume(), "\n";
$client->lock('a', wait: 60)->release();
$holder->resume();
echo 'the child after the release: ', $child->resume(), "\n";

$outer = new Fiber(function () use ($client, $put) {
    ($taker = new Fiber(fn () => $client->lock('b', 600)))->start();
    revoke($lock = $taker->getReturn());
    echo "the fiber that a holder has returned to: {$put()}\n";
    Fiber::suspend();
    return $lock;
});
$outer->start();
echo "the main code, while that fiber is suspended: {$put()}\n";
$outer->resume();
echo "the main code, after its end: {$put()}\n";
outcome($outer->getReturn()->release(...));

// Each of these waits would never end.
$holder = new Fiber(fn () => Fiber::suspend([
    $client->lock('x'), $client->writeLock('w'), $client->readLock('r'), $client->semaphore('s', 2),
]));
$held = $holder->start();
$own = [$client->lock('own'), $client->readLock('r', wait: INF), $client->semaphore('s', 2, wait: INF)];
echo implode(' ', array_unique(array_map(outcome(...), [
    fn () => $client->lock('own', wait: INF),
    fn () => $client->lock('x', wait: INF),
    fn () => $client->withLock('x', fn () => 1, wait: INF),
    fn () => (new Cfgstore\Client(prefix: '/'))->lock('lock_fibers/x', wait: INF),
    fn () => $client->readLock('w', wait: INF),
    fn () => $client->writeLock('w', wait: INF),
    fn () => $client->writeLock('r', wait: INF),
    fn () => $client->semaphore('s', 2, wait: INF),
    fn () => $own[1]->upgrade(INF),
]))), "\n";
$held[2]->release();
$own[1]->upgrade(INF);
echo 'after an upgrade: ', outcome(fn () => $client->readLock('r', wait: INF)), "\n";
$own[1]->downgrade();
echo 'after a downgrade: ', outcome(fn () => $client->readLock('r', wait: INF)->release()), "\n";
--EXPECT--
the holder: LockLostException
a fiber that it starts: LockLostException
a fiber that it resumes: LockLostException
the main code: done
a sibling: done
the child, resumed by another: LockLostException
after another fiber has taken the lock: LockLostException
the child after the release: done
the fiber that a holder has returned to: LockLostException
the main code, while that fiber is suspended: done
the main code, after its end: LockLostException
LockBusyException
after an upgrade: LockBusyException
after a downgrade: done
