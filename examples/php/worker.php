<?php

// Gives each job of a worker one revision, and keeps a view of an older one.

$config = new Cfgstore\Client(prefix: '/example/worker/');
$config->put('price', 10);
$config->sync();                                    // reads now include the writes of all hosts
$view = $config->view();                            // nothing moves it

foreach ([11, 12] as $price) {
    $config->put('price', $price);
    $config->beginRequest();
    $lock = $config->readLock('prices');
    $lock->upgrade(wait: 5.0);                      // no other reader or writer now
    $lock->downgrade();
    echo "this job sees {$config->getInt('price')}, the view {$view->getInt('price')}\n";
    $config->endRequest();                          // releases the lock
}
