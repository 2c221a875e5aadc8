--TEST--
The mirror's file system is full: reads use the last copy, the status reports the error, and recovery is automatic
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/mirror_full
cfgstore.mirror_dir=${CFGSTORE_TEST_DIR}/mirror_full_memory/mirror
cfgstore.timeout=20
--FILE--
<?php
require __DIR__ . '/setup.inc';
$memory = getenv('CFGSTORE_TEST_DIR') . '/mirror_full_memory';
mkdir($memory);
exec('mount -t tmpfs -o size=500k tmpfs ' . escapeshellarg($memory), $output, $failed);
if ($failed) {
    die("cannot mount a small file system: run the tests as root\n");
}
register_shutdown_function(fn () => exec('umount -l ' . escapeshellarg($memory)));
$client = client();
$client->put('a', ['text' => str_repeat('1', 100_000)]);
$first = fn ($client) => $client->get('a')['text'][0];
$lock = $client->lock('l', ttl: 4.0);
check('no error while there is free space', $first($client) === '1' && $client->status()->lastError === null);
await('the revision of the lock', fn () => $client->refresh() >= $lock->token);
$filler = fopen("$memory/filler", 'w');
stream_set_write_buffer($filler, 0);
while (@fwrite($filler, str_repeat('x', 4096)) === 4096);
$last_published = $client->refresh();
$other = ['cfgstore.mirror_dir' => "$memory/mirror"];
// The write succeeds, but reading it back on this host throws an error that gives the reason.
$writer = <<<'PHP'
$client = new Cfgstore\Client(prefix: '/mirror_full/');
echo $client->put('a', ['text' => str_repeat('2', 100_000)]) > 0 ? "written\n" : '';
$read = function () use ($client) {
    try { echo 'reads ' . $client->get('a')['text'][0] . "\n"; }
    catch (Cfgstore\Exception\TimeoutException $e) { echo preg_replace(['/revision \d+/', '/[\d.]+ s:/'], ['revision N', 'N s:'], $e->getMessage()), "\n"; }
};
$read();
$read();
PHP;
// The client does not wait for the mirror once the agent has reported that it cannot publish.
echo php($writer, $other + ['cfgstore.timeout' => 600]);
check('reads continue', $first($client) === '1' && $client->refresh() === $last_published && $first($client) === '1');
check('the status reports the error', $client->status()->lastError !== null);
$reader = '$client = new Cfgstore\Client(prefix: "/mirror_full/"); var_dump($client->get("a")["text"][0], $client->status()->lastError);';
echo php($reader, $other);
// The last copy must not be reported as current.
$refuses = '$c = new Cfgstore\Client; try { $c->get("a", null); } catch (Cfgstore\Exception\UnavailableException) { echo "refused"; }';
$stale = ['cfgstore.stale_after' => 3, 'cfgstore.on_stale' => 'throw'];
check('the mirror becomes stale', await('three seconds', fn () => php($refuses, $other + $stale) === 'refused'));
// The agent is still alive and keeps its locks.
check('the agent is alive', $client->status()->agentAlive && $lock->isHeld());
$lock->release();
echo php($reader, $other + ['cfgstore.autostart' => 0]);
echo php('try { (new Cfgstore\Client)->get("a"); } catch (Cfgstore\Exception\UnavailableException $e) { echo "refused\n"; }',
    $other + ['cfgstore.stale_after' => 1, 'cfgstore.on_stale' => 'throw']);
ftruncate($filler, 0);
check('the error clears when space is freed', await('the error to clear', fn () => $client->status()->lastError === null));
check('the new value is there', await('the new value', fn () => $first($client) === '2'));
echo php($reader, $other);
?>
--EXPECT--
ok - no error while there is free space
written
the write is committed at revision N, but this host's mirror is still at revision N after N s: read again later, or look at the agent's log; its agent says: the mirror could not be published, and readers keep the last copy; it will be retried, and the agent's log says why
reads 1
ok - reads continue
ok - the status reports the error
string(1) "1"
string(115) "the mirror could not be published, and readers keep the last copy; it will be retried, and the agent's log says why"
ok - the mirror becomes stale
ok - the agent is alive
string(1) "1"
string(115) "the mirror could not be published, and readers keep the last copy; it will be retried, and the agent's log says why"
refused
ok - the error clears when space is freed
ok - the new value is there
string(1) "2"
NULL
