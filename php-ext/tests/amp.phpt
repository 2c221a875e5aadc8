--TEST--
A subscription in Amp's event loop misses no change and does not poll while idle
--FILE--
<?php
require __DIR__ . '/setup.inc';
// Amp 2 uses syntax that newer PHP versions deprecate.
set_error_handler(fn ($level, $message, $file) => $level === E_DEPRECATED && str_contains($file, '/Amp/'));
// Debian's loader does not load the functions that the loop itself needs.
require '/usr/share/php/Amp/Internal/functions.php';
require '/usr/share/php/Amp/autoload.php';
use Amp\Loop;

const CHANGES = 1500;
$client = client();
$subscription = $client->subscribe('n/');
while ($subscription->next(0.05) !== null) {
}
$writer = php_start(<<<'CODE'
$client = new Cfgstore\Client(prefix: '/amp/');
fgets(STDIN);
for ($n = 0; $n < 1500; $n += 3) {
    $client->transaction()->put("n/$n", $n)->put('n/' . $n + 1, $n + 1)->put('n/' . $n + 2, $n + 2)->commit();
}
CODE);

/** Returns this process's CPU time in seconds and its number of voluntary context switches. */
function usage(): array {
    $usage = getrusage();
    return [$usage['ru_utime.tv_sec'] + $usage['ru_stime.tv_sec'] + ($usage['ru_utime.tv_usec'] + $usage['ru_stime.tv_usec']) / 1e6,
        $usage['ru_nvcsw']];
}
$calls = $seen = $idle = 0;
Loop::run(function () use ($subscription, $writer, &$calls, &$seen, &$idle) {
    $readable = Loop::onReadable($subscription->stream(), function (string $watcher) use ($subscription, &$calls, &$seen) {
        $calls++;
        // Take one change at a time. Pending changes must make the stream readable again.
        if (($change = $subscription->next(0.0)) !== null && $change->value !== $seen++) {
            exit("change {$change->value} came as number $seen\n");
        }
        if ($seen === CHANGES) {
            Loop::cancel($watcher);
        }
    });
    // Measure an idle period before the writer starts.
    $before = [$calls, ...usage()];
    Loop::delay(1000, function () use ($before, $writer, &$calls, &$idle) {
        $after = [$calls, ...usage()];
        $idle = array_map(fn ($a, $b) => $b - $a, $before, $after);
        fwrite($writer->input, "\n");
    });
    $seen_before = 0;
    Loop::unreference(Loop::repeat(60000, function () use (&$seen, &$seen_before) {
        if ($seen === $seen_before) {
            exit("no progress for a minute after $seen changes\n");
        }
        $seen_before = $seen;
    }));
});
[$calls_idle, $seconds, $sleeps] = $idle;
// A loop that polled every millisecond would be called, or wake up, a thousand times.
check('the idle loop does not poll', $calls_idle <= 5 && $sleeps <= 100 && (getenv('CFGSTORE_VALGRIND') || $seconds < 0.3)) ;
if ($calls_idle > 5 || $sleeps > 100) echo "$calls_idle calls, $seconds s, $sleeps sleeps\n";
check('all changes arrived in order', $seen === CHANGES);
check('nothing is left', $subscription->next() === null);
?>
--EXPECT--
ok - the idle loop does not poll
ok - all changes arrived in order
ok - nothing is left
