--TEST--
A lock outlasts its object, except for an adapter, whose locks and writes are not fenced either
--FILE--
<?php

require __DIR__ . '/setup.inc';

$client = client();
$is_free = fn (string $name) => php('try { (new Cfgstore\Client)->withLock("' . $name . '", fn () => print("free")); }
    catch (Cfgstore\Exception\LockBusyException) { echo "busy"; }', ['cfgstore.prefix' => test_prefix()]);

$client->beginRequest();
if ($client->lock('a', 600)) {
    echo 'in the block: ', $is_free('a'), "\n";
}
echo failure(fn () => $client->lock('a', wait: 600)), "\n";
echo implode(' ', array_unique(array_map(outcome(...), [
    fn () => $client->lock('b'),
    fn () => $client->withLock('b', fn () => 1),
    fn () => $client->readLock('c'),
    fn () => $client->writeLock('c'),
    fn () => $client->semaphore('d', 1),
]))), "\n";
echo 'a latch: ', outcome(fn () => $client->leaderLatch('l')->close()), "\n";
$client->endRequest();
echo 'after the unit: ', $is_free('a'), "\n";

revoke($client->lock('a'));
await('a lost lock can be taken again', fn () => outcome(fn () => $client->lock('a')->release()) === 'done');
echo 'then a write: ', outcome(fn () => $client->put('n', 1)), "\n";

eval('namespace Cfgstore\Symfony; class Adapter {}');
$as_adapter = fn (Closure $call) => Closure::bind($call, null, Cfgstore\Symfony\Adapter::class)();
$as_adapter(fn () => $client->lock('e', 600));
echo "an adapter's dropped lock: ", outcome(fn () => $client->lock('e', wait: 60)->release()), "\n";
revoke($kept = $as_adapter(fn () => $client->lock('e', 600)));
echo "an adapter's lost lock: ", outcome(fn () => $client->put('n', 2)), "\n";
revoke($lock = $client->lock('f', 600));
echo "an adapter's write: ", outcome(fn () => $as_adapter(fn () => $client->put('n', 3))), "\n";
$heir = new class extends Cfgstore\Symfony\Adapter {
    public function write(Cfgstore\Client $client): int
    {
        return $client->put('n', 4);
    }
};
echo "a program's subclass: ", outcome(fn () => $heir->write($client)), "\n";
--EXPECTF--
in the block: busy
InvalidArgumentException: lock "/lock_dropped/a" is still held, although its object was dropped; %srelease()%swithLock()
InvalidArgumentException
a latch: done
after the unit: free
then a write: done
an adapter's dropped lock: done
an adapter's lost lock: done
an adapter's write: done
a program's subclass: LockLostException
