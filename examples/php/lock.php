<?php
// A cluster-wide exclusive lock. The host agent keeps it alive until release(), the end of the request, or the exit of
// the process.

$config = new Cfgstore\Client(prefix: '/examples/');
echo $config->withLock('nightly-export', fn () => "exported\n", wait: 5.0);     // also releases after an exception

// Without a callback, the lock lasts until release(), even if its object is gone.
$lock = $config->lock('nightly-export', ttl: 10.0, wait: 5.0);
echo "fencing token {$lock->token}\n";                  // increases with each holder, so resources can reject old ones

try {
    $config->lock('nightly-export');                    // fails at once, because the lock is held
} catch (Cfgstore\Exception\LockBusyException $e) {
    echo $e->getMessage(), "\n";
}
var_dump($lock->isHeld());
$config->put('exported', time());                       // rejected if the lock was lost
$lock->release();
var_dump($lock->isHeld());
try {                                                   // a released lock fences only a write that names it
    $config->transaction()->ifHeld($lock)->put('exported', time())->commit();
} catch (Cfgstore\Exception\LockLostException $e) {
    echo $e->getMessage(), "\n";
}
