<?php
// Watches for changes in the event loop of Amp 2 (Debian: php-amphp-amp).

require '/usr/share/php/Amp/Internal/functions.php';    // or vendor/autoload.php
require '/usr/share/php/Amp/autoload.php';
use Amp\Loop;

Loop::run(function () {
    $config = new Cfgstore\Client(prefix: '/examples/');
    $colour = $config->watchValue('colour', 'grey');

    Loop::onReadable($colour->stream(), function (string $watcher) use ($colour) {
        if ($colour->poll()) {
            echo 'the colour is ', $name = $colour->value(), "\n";
            if ($name === 'blue') {
                Loop::cancel($watcher);                 // this example stops here
            }
        }
    });
    Loop::delay(10, fn () => $config->put('colour', 'blue'));   // simulates another client
    Loop::unreference(Loop::delay(10_000, fn () => exit("nothing changed within 10 seconds\n")));
});
