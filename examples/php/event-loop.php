<?php
// Receives every change in an event loop, using a stream that the loop can wait on. To follow a setting, see amp.php.
// With Revolt: EventLoop::onReadable($changes->stream(), …); with ReactPHP: $loop->addReadStream($changes->stream(), …).

$config = new Cfgstore\Client(prefix: '/examples/');
$changes = $config->subscribe('theme', fromRevision: $config->revision() + 1);
$config->put('theme', 'dark');                          // simulates another client

$stream = $changes->stream();
for ($seen = 0; $seen === 0;) {
    $read = [$stream];
    $write = $except = null;
    if (stream_select($read, $write, $except, 10) === 0) {
        exit("nothing changed within 10 seconds\n");
    }
    while ($change = $changes->next(0.0)) {             // drain the pending changes
        echo "{$change->key} is now ", json_encode($change->value), "\n";
        $seen++;
    }
}
echo "another subscription would resume at revision {$changes->position()}\n";
