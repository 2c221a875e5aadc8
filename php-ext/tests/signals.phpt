--TEST--
Signal handlers run while a call waits, can use the client, and can end the call
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/signals
--FILE--
<?php
require __DIR__ . '/setup.inc';
$client = client();

/** Starts a PHP process that blocks in the given call, and afterwards waits for its input to close. */
function waiting(string $call, array $settings = []): object
{
    $process = php_start('pcntl_async_signals(true);
        $client = new Cfgstore\Client(prefix: "/signals/", timeout: 600.0);
        pcntl_signal(SIGUSR1, function () use ($client) { $client->put("by", "handler"); echo "handled, ", $client->get("by"), "\n"; });
        pcntl_signal(SIGUSR2, fn () => exit("ended by exit()\n"));
        pcntl_signal(SIGHUP, fn () => ini_set("memory_limit", "8M") . str_repeat("x", 100_000_000));
        pcntl_signal(SIGTERM, fn () => throw new Exception("ended by an exception"));
        echo "ready\n";
        try { ' . $call . '; echo "done\n"; } catch (Exception $e) { echo $e->getMessage(), "\n"; }
        fgets(STDIN);', $settings);
    $process->pid = proc_get_status($process->handle)['pid'];
    fgets($process->output);
    await('it to wait', fn () => str_contains(file_get_contents("/proc/$process->pid/stat"), ') S '));
    return $process;
}

$lock = $client->lock('job', ttl: 600.0);
$process = waiting('$client->lock("job", wait: 600.0)');
posix_kill($process->pid, SIGUSR1);
echo fgets($process->output);
posix_kill($process->pid, SIGTERM);
echo fgets($process->output);
$lock->release();
$lock = $client->lock('job', ttl: 600.0, wait: 60.0);
check('a canceled waiter does not get the lock', $lock->isHeld());
fclose($process->input);
proc_close($process->handle);

foreach ([SIGUSR2, SIGHUP] as $signal) {
    $process = waiting('$client->lock("job", wait: 600.0)');
    posix_kill($process->pid, $signal);
    echo trim(preg_replace('/ of \d.*/', '', stream_get_contents($process->output))), "\n";
    proc_close($process->handle);
}

// The handler keeps sending the signal during the call, so one is pending when the client has acquired the lock and
// checks the mirror.
$lock->release();
$lock = $client->lock('first', ttl: 600.0);
$process = waiting('pcntl_signal(SIGUSR1, function () use ($client) {
        $client->status();
        if (in_array("lock", array_column(debug_backtrace(), "function"))) { echo "handling\n"; posix_kill(getmypid(), SIGUSR1); }
    });
    $client->lock("first", wait: 600.0)->release()');
posix_kill($process->pid, SIGUSR1);
echo fgets($process->output);
$lock->release();
while (($line = fgets($process->output)) === "handling\n");
echo $line;
fclose($process->input);
proc_close($process->handle);

// This store starts only when the file `go` exists. The handler's write must not wait for the write that it
// interrupted.
mkdir($directory = getenv('CFGSTORE_TEST_DIR') . '/signals-slow', 0755);
file_put_contents("$directory/slow", '#!/bin/sh
    touch "$2/started"; until [ -e "$2/go" ]; do sleep 0.02; done; exec ' . getenv('CFGSTORED') . ' "$@"');
chmod("$directory/slow", 0755);
$process = waiting('pcntl_signal(SIGUSR1, function () use ($client) { echo "handling\n"; $client->put("by", "handler"); echo "handled\n"; });
    $client->put("x", 1)', ['cfgstore.data_dir' => $directory, 'cfgstore.cfgstored' => "$directory/slow"]);
await('the start', fn () => file_exists("$directory/started"));
posix_kill($process->pid, SIGUSR1);
echo fgets($process->output);
touch("$directory/go");
echo fgets($process->output), fgets($process->output);
fclose($process->input);
proc_close($process->handle);

// A store that hangs.
$agent = agent_pid(getenv('CFGSTORE_TEST_DIR') . '/signals');
posix_kill($agent, SIGSTOP);
$end = function (object $process): void {
    posix_kill($process->pid, SIGTERM);
    echo fgets($process->output);
    fclose($process->input);
    proc_close($process->handle);
};
foreach (['put("x", 1)', 'transaction()->put("x", 1)->commit()', 'history("x")'] as $call) {
    $end(waiting("\$client->$call"));
}
posix_kill($agent, SIGCONT);
// A first read asks the agent for the mirror.
mkdir($directory = getenv('CFGSTORE_TEST_DIR') . '/signals-silent', 0755);
$silent = stream_socket_server("unix://$directory/cfgstore.sock");
$end(waiting('$client->get("x")', ['cfgstore.data_dir' => $directory, 'cfgstore.timeout' => '600']));
?>
--EXPECT--
handled, handler
ended by an exception
ok - a canceled waiter does not get the lock
ended by exit()
Fatal error: Allowed memory size
handling
done
handling
handled
done
ended by an exception
ended by an exception
ended by an exception
ended by an exception
