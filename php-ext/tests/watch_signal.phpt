--TEST--
A watch runs signal handlers at once, and a handler can end it
--FILE--
<?php
require __DIR__ . '/setup.inc';
client()->put('x', 1);
$code = <<<'PHP'
pcntl_async_signals(true);
pcntl_signal(SIGUSR1, function () { echo "handled\n"; });
pcntl_signal(SIGTERM, function () { throw new Exception('interrupted'); });
$client = new Cfgstore\Client(prefix: '/watch_signal/');
$changes = $client->watch('none/');
echo "ready\n";
try {
    foreach ($changes as $change) { echo "unexpected\n"; }
} catch (Exception $e) {
    echo $e->getMessage(), "\n";
}
try { $client->subscribe('none/')->next(0.05); echo "the client still works\n"; } catch (Exception $e) { echo "unexpected\n"; }
PHP;
$process = php_start($code);
echo fgets($process->output);
$pid = proc_get_status($process->handle)['pid'];
await('it to wait', fn () => str_contains(file_get_contents("/proc/$pid/stat"), ') S '));
posix_kill($pid, SIGUSR1);
echo fgets($process->output);
posix_kill($pid, SIGTERM);
// Count only the time that the child sleeps after the signal, which does not grow on a busy machine.
$seconds_asleep = 0.0;
do {
    $seconds_asleep += str_contains(file_get_contents("/proc/$pid/stat"), ') S ') ? 0.01 : 0.0;
    [$readable, $none] = [[$process->output], null];
} while ($seconds_asleep < 5 && stream_select($readable, $none, $none, 0, 10_000) === 0);
echo fgets($process->output), fgets($process->output);
check('the signal wakes the watch', $seconds_asleep < 5);
echo 'status ', proc_close($process->handle), "\n";
// Without a handler, the signal terminates the process as usual.
$process = php_start('$changes = (new Cfgstore\Client(prefix: "/watch_signal/"))->watch("none/"); echo "ready\n"; foreach ($changes as $change) {}');
echo fgets($process->output);
$pid = proc_get_status($process->handle)['pid'];
await('it to wait', fn () => str_contains(file_get_contents("/proc/$pid/stat"), ') S '));
posix_kill($pid, SIGTERM);
await('the process to exit', function () use ($process, &$ended) { $ended = proc_get_status($process->handle); return !$ended['running']; });
check('ended by SIGTERM', $ended['signaled'] && $ended['termsig'] === SIGTERM);
?>
--EXPECT--
ready
handled
interrupted
the client still works
ok - the signal wakes the watch
status 0
ready
ok - ended by SIGTERM
