<?php
// Step 3: live update. A running program receives each new value, without polling.

$config = new Cfgstore\Client(prefix: '/config-manager/');
$config->put('limits/per-minute', 60);

foreach ($config->watchValue('limits/per-minute', timeout: 10.0) as $limit) {
    echo "the limit is $limit\n";
    if ($limit === 30) {
        exit($config['limits/per-minute'] === 30 ? 0 : 1);      // reads see it too
    }
    if (pcntl_fork() === 0) {                                   // another process
        (new Cfgstore\Client(prefix: '/config-manager/'))->put('limits/per-minute', 30);
        exit(0);
    }
}
exit(1);
