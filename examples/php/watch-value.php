<?php

// Follows a setting: first its present value, and then each new one.

declare(strict_types=1);

$config = new Cfgstore\Client(prefix: '/examples/');
$config->put('mailer', ['host' => 'smtp1']);

// A daemon waits for changes.
$hosts = $config->watchValue('mailer.host');
/** @var string $host */
foreach ($hosts as $revision => $host) {
    echo "revision $revision: connecting to ", json_encode($host), "\n";
    if ($host === 'smtp1') {
        $config->set('mailer.host', 'smtp2');           // simulates another client
    } else {
        $hosts->close();                                // a signal handler may do this too
    }
}

// A worker looks between its jobs.
$limit = $config->watchValue('mailer.per_minute', default: 60);
foreach (['first job', 'second job'] as $job) {
    if ($limit->poll()) {
        echo 'the limit is ', json_encode($limit->value()), "\n";
    }
    echo "running the $job\n";
}
