--TEST--
Locks are exclusive, have increasing tokens, and are released with their request or process
--FILE--
<?php
require __DIR__ . '/setup.inc';
$client = client();
$lock = $client->lock('job', ttl: 20.0);
check('held', $lock->isHeld() && $lock->token > 0 && str_contains($lock->key, '/lock/job'));
echo failure(fn () => $client->lock('job')), "\n";
echo failure(fn () => $client->lock('job', wait: 0.2)), "\n";
check('locks are not visible as keys', !$client->has('job') && (new Cfgstore\Client(prefix: ''))->all('/_cfgstore/') === []);
$others = [$client->lock('other'), (new Cfgstore\Client(prefix: '/lock2/'))->lock('job')];
check('another name, another prefix', $others[0]->isHeld() && $others[1]->isHeld());
$lock->release();
check('released', !$lock->isHeld());
$lock->release();
$second = $client->lock('job', wait: 20.0);
check('the token grows', $second->token > $lock->token);
$first_token = $second->token;
$second->release();

// A lock is released at the end of the request, even if its object is still referenced, and when its process is killed.
$settings = ['cfgstore.prefix' => test_prefix()];
echo php('class Kept { static $lock; } Kept::$lock = (new Cfgstore\Client)->lock("job", ttl: 60, wait: 20); register_shutdown_function(fn () => print(Kept::$lock->isHeld() ? "held to the end\n" : "lost\n"));', $settings);
check('freed with its process', $client->withLock('job', fn ($lock) => $lock->isHeld(), ttl: 60.0, wait: 20.0));
$holder = php_start('$l = (new Cfgstore\Client)->lock("job", ttl: 60, wait: 20); echo "held\n"; fgets(STDIN);', $settings);
echo fgets($holder->output);
proc_terminate($holder->handle, SIGKILL);
$lock = $client->lock('job', ttl: 60.0, wait: 20.0);
check('freed when its process is killed', $lock->token > $first_token);

// A forked child does not hold the lock and cannot release it.
$pid = pcntl_fork();
if ($pid === 0) {
    $held = $lock->isHeld();
    $failure = failure(fn () => $lock->release());
    unset($lock);
    file_put_contents(getenv('CFGSTORE_TEST_DIR') . '/lock-child', ($held ? 'held' : 'not held') . ", $failure");
    exit(0);
}
pcntl_waitpid($pid, $status);
echo 'in the child: ', file_get_contents(getenv('CFGSTORE_TEST_DIR') . '/lock-child'), "\n";
check('the parent still holds it', $lock->isHeld());
echo failure(fn () => $client->lock('job')), "\n";
echo failure(fn () => $client->lock('')), "\n";
echo failure(fn () => $client->lock('x', ttl: 0.0)), "\n";
echo failure(fn () => $client->lock('x', ttl: -1.0)), "\n";
echo failure(fn () => $client->lock('x', wait: NAN)), "\n";
echo failure(fn () => $lock->token = 1), "\n";
check('waiting for ever', $client->withLock('free', fn ($lock) => $lock->isHeld(), wait: INF));

$client->put('counter', 1);
$client->pin();
echo php('$c = new Cfgstore\Client; $l = $c->lock("counter"); $c->put("counter", 2);', $settings);
$counter = $client->lock('counter', wait: 20.0);
check('reads include the writes of the previous holder', $client->get('counter') === 2);
?>
--EXPECTF--
ok - held
LockBusyException: lock "/lock/job" is held by another client; did not wait; the holder is this process, %s
LockBusyException: lock "/lock/job" is held by another client; did not wait; the holder is this process, %s
ok - locks are not visible as keys
ok - another name, another prefix
ok - released
ok - the token grows
held to the end
ok - freed with its process
held
ok - freed when its process is killed
in the child: not held, LockLostException: lock "/lock/job" belongs to the process that took it, not to its forked child
ok - the parent still holds it
LockBusyException: lock "/lock/job" is held by another client; did not wait; the holder is this process, %s
InvalidArgumentException: the name is empty; name at least one byte
InvalidArgumentException: a lock needs a time to live of more than zero
InvalidArgumentException: ttl is -1; expected seconds, not negative
InvalidArgumentException: wait is NaN; expected seconds, not negative
Error: Cannot modify readonly property Cfgstore\Lock::$token
ok - waiting for ever
ok - reads include the writes of the previous holder
