<?php
// Watches for changes in the event loop of Amp 2 (Debian: php-amphp-amp).

require '/usr/share/php/Amp/Internal/functions.php';    // or vendor/autoload.php
require '/usr/share/php/Amp/autoload.php';
use Amp\Loop;

Loop::run(function () {
    $config = new Cfgstore\Client(prefix: '/examples/');
    $changes = $config->subscribe('colour');

    Loop::onReadable($changes->stream(), function (string $watcher) use ($changes) {
        while ($change = $changes->next(0.0)) {         // drain the pending changes
            echo "{$change->key} is now ", json_encode($change->value), "\n";
            Loop::cancel($watcher);                     // this example stops after one change
        }
    });
    Loop::delay(10, fn () => $config->put('colour', 'blue'));   // simulates another client
    Loop::unreference(Loop::delay(10_000, fn () => exit("nothing changed within 10 seconds\n")));
});
