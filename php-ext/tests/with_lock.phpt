--TEST--
withLock() refuses a generator, and its release neither fails the work nor loses a signal nor outlasts a fatal error
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/with_lock
--FILE--
<?php

require __DIR__ . '/setup.inc';

$client = client();
$settings = ['cfgstore.prefix' => test_prefix()];

$rows = fn () => yield 1;
echo failure(fn () => $client->withLock('a', fn () => $rows())), "\n";
echo json_encode($client->withLock('a', fn () => iterator_to_array($rows()))), "\n";
echo 'revoked during the work: ', outcome(fn () => $client->withLock('a', revoke(...), 600)), "\n";

foreach (['eval("function twice() {} function twice() {}")', 'exit()'] as $end) {
    echo php('$c = new Cfgstore\Client;
        register_shutdown_function(fn () => $c->withLock("a", fn () => print("free at the shutdown\n")));
        $c->withLock("a", fn () => ' . $end . ', 600, 60);', $settings + ['display_errors' => 0, 'log_errors' => 0]);
}

// The store hangs from the end of the work until the release has given up.
$agent = agent_pid(ini_get('cfgstore.data_dir'));
$hang = fn () => posix_kill($agent, SIGSTOP);
echo $client->withLock('a', fn () => $hang() ? 'the result' : '', 600, 60), "\n";
posix_kill($agent, SIGCONT);

pcntl_async_signals(true);
$signals = 0;
pcntl_signal(SIGALRM, function () use (&$signals) {
    $signals++;
});
echo failure(fn () => $client->withLock('a', function () use ($hang) {
    $hang();
    pcntl_alarm(2);
    throw new DomainException('the job has failed');
}, 600, 60)), "\n";
posix_kill($agent, SIGCONT);
await('the handler', function () use (&$signals) {
    return $signals === 1;
});

pcntl_signal(SIGALRM, fn () => throw new LogicException('alarm'));
try {
    $client->withLock('a', function () use ($hang) {
        $hang();
        pcntl_alarm(2);
        throw new DomainException('the job has failed');
    }, 600, 60);
} catch (LogicException $error) {
    echo $error->getMessage(), ' after: ', $error->getPrevious()->getMessage(), "\n";
}
posix_kill($agent, SIGCONT);
echo $client->withLock('a', fn () => 'the agent has finished the release', wait: 60), "\n";
--EXPECTF--
TypeError: The callback must not return a generator, %s
[1]
revoked during the work: LockLostException
free at the shutdown
free at the shutdown
the result
DomainException: the job has failed
alarm after: the job has failed
the agent has finished the release
