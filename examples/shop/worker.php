<?php

// The worker of compose.yaml. It handles each change of the configuration, and a lock makes several workers take turns.

declare(strict_types=1);

$config = new Cfgstore\Client(prefix: '/shop/');
$changes = $config->watch();
printf("working with the database %s\n", (string) getenv('DB_HOST'));
/** @var Cfgstore\Change $change */
foreach ($changes as $change) {
    // A process keeps its variables, so the loop in compose.yaml starts a new one.
    // The queue workers of Laravel and Symfony restart without such code.
    if (str_contains($change->key, '/env/')) {
        exit("a variable has changed, so the worker restarts\n");
    }
    $config->withLock('catalogue', function () use ($change): void {
        echo "handled revision {$change->revision} of {$change->key}\n";
    }, wait: INF);
}
