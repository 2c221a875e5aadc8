--TEST--
Recipes end with their object or process, and tolerate signal handlers, bailouts and forks
--FILE--
<?php
require __DIR__ . '/setup.inc';
$client = client();
$write = fn (Cfgstore\Lock $lock) => $client->transaction()->ifHeld($lock)->put('guarded', 1)->commit() > 0;
$id = $client->putJob('r', ['n' => 1]);
$holder = php_start('$c = new Cfgstore\Client;
    $held = [$c->writeLock("r", 600), $c->semaphore("s", 1, 600), $c->leaderLatch("r", "holder", 600),
        $c->doubleBarrier("r", 1, 600), $c->takeJob("r", 600)];
    $c->put("written", "before"); echo "held\n"; fgets(STDIN);
    $c->put("written", "after"); posix_kill(getmypid(), SIGKILL);', ['cfgstore.prefix' => test_prefix()]);
echo fgets($holder->output);
$latch = $client->leaderLatch('r', 'me', 600);
$barrier = $client->doubleBarrier('r', 1, 600);
echo failure(fn () => $client->readLock('r')), "\n";
echo failure(fn () => $client->semaphore('s', 1, wait: 0.1)), "\n";
echo failure(fn () => $barrier->leave(0)), "\n";
echo failure(fn () => $client->takeJob('')), "\n";
echo json_encode([$latch->awaitLeadership(), $client->leader('r'), $client->takeJob('r'), $client->countJobs('r')]), "\n";

$client->pin();
fwrite($holder->input, "\n");
$lock = $client->readLock('r', 600, 60);
check('reads include the writes of the previous holder', $client->get('written') === 'after');
$job = $client->takeJob('r', 600, 60);
check('the job is handed on', [$job->id, $job->attempts, $job->value()] === [$id, 2, ['n' => 1]]);
$locks = [$lock, $client->semaphore('s', 1, 600, 60), $latch->awaitLeadership(60), $barrier->lock, $job->lock];
echo json_encode(array_map($write, $locks)), "\n";
$locks[1]->release();
unset($locks);
$barrier->leave();
check('the barrier is left', !$barrier->lock->isHeld());

unset($job);
$job = $client->takeJob('r', 600, 60);
if (($pid = pcntl_fork()) === 0) {
    exit(failure($job->complete(...)) . "\n");
}
pcntl_waitpid($pid, $status);
$job->complete();
check('jobs have no history', (new Cfgstore\Client(prefix: ''))->history('/_cfgstore/lock/', prefix: true) === []);
echo json_encode([$job->attempts, $client->countJobs('r')]), "\n";
echo failure($job->complete(...)), "\n";
echo failure(fn () => $write($job->lock)), "\n";

function after_signal(Closure $handler, Closure $wait): string
{
    pcntl_async_signals(true);
    pcntl_signal(SIGALRM, $handler);
    return failure(fn () => [pcntl_alarm(1), $wait()]) . "\n";
}
$second = $client->leaderLatch('r', ttl: 3);
echo after_signal(fn () => $second->close(), fn () => $second->awaitLeadership(60));

// The waits below need another process in their way.
$reader = php_start('$c = new Cfgstore\Client; $held = [$c->readLock("u", 600), $c->readLock("r", 600)];
    echo "held\n"; fgets(STDIN);', ['cfgstore.prefix' => test_prefix()]);
fgets($reader->output);
$lock->release();
$readers = [$client->readLock('u', 600)];
echo after_signal(fn () => throw new LogicException('alarm'), fn () => $readers[0]->upgrade(600));
$readers[] = $client->readLock('u', 600);
check('a canceled upgrade is a read lock', $readers[0]->isHeld() && $readers[1]->isHeld());

// A writer that stayed in the queue would block the reader.
register_shutdown_function(fn () => check('the canceled wait has ended', $client->readLock('r', 600, 60)->isHeld()));
after_signal(fn () => eval('function twice() {} function twice() {}'), fn () => $client->writeLock('r', 600, 600));
?>
--EXPECTF--
held
LockBusyException: "/recipes/r" (rwlock): another client holds it or is ahead; did not wait; the holder is process %d (%s
LockBusyException: "/recipes/s" (semaphore): no permit is free; waited 0.1 s; the holder is process %d (%s
TimeoutException: "/recipes/r" (barrier): other parties are still at work; did not wait
InvalidArgumentException: the name is empty; name at least one byte
[null,"holder",null,1]
ok - reads include the writes of the previous holder
ok - the job is handed on
[true,true,true,true,true]
ok - the barrier is left
LockLostException: lock "/recipes/r" (queue) belongs to the process that took it, not to its forked child
ok - jobs have no history
[3,0]
LockLostException: the lock with token %d was released
LockLostException: lock %s is no longer held: its key is gone; %s
LockLostException: %s
LogicException: alarm
ok - a canceled upgrade is a read lock

Fatal error: Cannot redeclare %a
ok - the canceled wait has ended
