<?php
// A reader-writer lock, a semaphore, an election and a barrier. Each ends with its request or process at the latest.

$config = new Cfgstore\Client(prefix: '/examples/');

$readers = [$config->readLock('catalog'), $config->readLock('catalog')];
foreach ($readers as $lock) {
    $lock->release();
}
$lock = $config->writeLock('catalog', wait: 20.0);      // waits for the readers
$config->put('catalog-version', 2);                     // rejected if the lock was lost
$lock->release();

$lock = $config->semaphore('exports', permits: 3, wait: 20.0);
echo "one of at most three exports, with token {$lock->token}\n";
$lock->release();

$latch = $config->leaderLatch('scheduler', id: gethostname());
if ($latch->awaitLeadership(wait: 5.0)) {
    echo $config->leader('scheduler'), " leads\n";
    $config->put('scheduled', time());                  // rejected if another process leads by now
}
$latch->close();

$barrier = $config->doubleBarrier('reindex', parties: 1);   // use the number of your processes
echo "all parties have arrived\n";
$barrier->leave();
echo "all parties have finished\n";
