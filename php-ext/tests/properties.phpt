--TEST--
Tampering with an object's properties does not affect the extension's state
--FILE--
<?php
require __DIR__ . '/setup.inc';
$client = client();
$lock = $client->lock('job', ttl: 60.0);
$put = fn (int $value) => $client->transaction()->ifHeld($lock)->put('a', $value)->commit();

// A debug build of PHP aborts if ArrayObject overwrites a typed reference, in any class.
// PHP 8.6 deprecates array_walk() on an object.
PHP_DEBUG || @array_walk($lock, function (&$property) {}); // makes each property a reference, readonly or not
$first = $put(1);
$properties = @new ArrayObject($lock); // deprecated in PHP 8.5
foreach ([5, str_repeat('x', 100), null] as $other) {
    try { $properties['key'] = $other; $properties['token'] = $other; } catch (Error) {} // some versions of PHP refuse
    $put(2);
}
try { unset($properties['key'], $properties['token']); } catch (Error) {}
$put(3);
check('a lock', $client->get('a') === 3 && $lock->isHeld());
$lock->release();
echo failure(fn () => $put(4)), "\n";

$watch = $client->watch('a', 60.0, $first);
$watch->rewind();
$change = $watch->current();
PHP_DEBUG || @array_walk($change, function (&$property) {});
check('a change by reference', $watch->key() === $first);
$properties = @new ArrayObject($change);
try { $properties['revision'] = 'none'; } catch (Error) {}
check('a change with another revision', $watch->key() === $first);
$watch->next();
check('the watch continues', $watch->key() > $first && $watch->current()->value === 2);
?>
--EXPECTF--
ok - a lock
LockLostException: lock "/_cfgstore/lock/%s is no longer held: its key is gone; stop the protected work and acquire the lock again
ok - a change by reference
ok - a change with another revision
ok - the watch continues
