--TEST--
A long-running script switches to a store that replaces the old one, and immediately reads its own writes there
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/replaced
cfgstore.timeout=20
--FILE--
<?php
require __DIR__ . '/setup.inc';
$directory = getenv('CFGSTORE_TEST_DIR') . '/replaced';
// Give the old store higher revisions than its replacement will reach.
$old = new Cfgstore\Client(prefix: test_prefix(), timeout: 19.0); // each timeout has a connection of its own
for ($n = 1; $n <= 20; $n++) { $old->put('n', $n); }
$revision = $old->revision();
$watch = $old->subscribe();
check('reads what it wrote', $old->get('n') === 20);

// One process with two requests: the first reads the old store, and the second watches from a revision of the new one.
$step = getenv('CFGSTORE_TEST_DIR') . '/replaced-step';
$requests = php_start(<<<'PHP'
$step = getenv('CFGSTORE_TEST_DIR') . '/replaced-step';
$client = new Cfgstore\Client(prefix: '/replaced/', timeout: 18.0);
if (!file_exists("$step-read")) {
    file_put_contents("$step-read", $client->get('n'));
    while (!file_exists("$step-written")) { time_nanosleep(0, 5_000_000); clearstatcache(); }
} else {
    try { $seen = $client->subscribe(fromRevision: (int) file_get_contents("$step-written"))->next(60.0)?->value; }
    catch (Cfgstore\Exception\ExceptionInterface $e) { $seen = $e->getMessage(); }
    file_put_contents("$step-seen", $seen);
}
PHP, [], true, ['-q', '-T', '2']);
await('the first request', fn () => file_exists("$step-read"));

// Simulate a hung server whose data directory is moved away. Its mirror still exists, and the script still reads it.
$pid = agent_pid($directory);
posix_kill($pid, SIGSTOP);
register_shutdown_function(fn () => posix_kill($pid, SIGKILL));
rename($directory, "$directory-old");
echo php('(new Cfgstore\Client(prefix: "/replaced/"))->put("other", "of the new store");');
$client = new Cfgstore\Client(prefix: test_prefix());
$written = $client->put('n', 'of the new store');
check('watches what it wrote to the new store', $client->subscribe(fromRevision: $written)->next(60.0)?->value === 'of the new store');
file_put_contents("$step-new", $written);
rename("$step-new", "$step-written");
stream_get_contents($requests->output);
echo 'the next request receives the value ', file_get_contents("$step-seen"), "\n";
check('reads what it wrote to the new store', $client->get('n') === 'of the new store');
check('reads what another process wrote to it', $client->get('other') === 'of the new store');
check('the new store has lower revisions', $client->revision() < $revision);
echo preg_replace('/:.*/', '', failure(fn () => $watch->next(60.0))), " ends the watch of the old one\n";
echo preg_replace('/:.*/', '', failure(fn () => $client->subscribe(fromRevision: $revision + 1)->next(60.0))), " ends a watch from a revision of the old one\n";
$watch = $client->subscribe();
$client->put('n', 'again');
check('the new one is watched', $watch->next(60.0)->value === 'again');
?>
--EXPECT--
ok - reads what it wrote
ok - watches what it wrote to the new store
the next request receives the value of the new store
ok - reads what it wrote to the new store
ok - reads what another process wrote to it
ok - the new store has lower revisions
CompactedException ends the watch of the old one
CompactedException ends a watch from a revision of the old one
ok - the new one is watched
