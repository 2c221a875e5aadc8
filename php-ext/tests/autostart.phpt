--TEST--
The first use starts exactly one store, even in a race, or fails with a clear error
--FILE--
<?php
require __DIR__ . '/setup.inc';
$directory = getenv('CFGSTORE_TEST_DIR');
$racers = [];
for ($i = 0; $i < 6; $i++) {
    $racers[] = php_start("\$c = new Cfgstore\\Client(prefix: '/race/'); echo \$i = $i, ' ', \$c->get('none', 'absent'), ' ', \$c->put('$i', $i) > 0 ? 'put' : '', ' ', \$c->status()->agentPid, \"\\n\";",
        ['cfgstore.data_dir' => "$directory/race"]);
}
$pids = [];
foreach ($racers as $racer) {
    [, $absent, $put, $pid] = explode(' ', trim(stream_get_contents($racer->output)));
    $pids[$pid] = true;
    proc_close($racer->handle);
    if ("$absent $put" !== 'absent put') echo "racer failed: $absent $put\n";
}
check('one store', count($pids) === 1 && agent_pid("$directory/race") === key($pids));
check('the store outlives its clients', posix_kill(key($pids), 0));
echo php('echo count((new Cfgstore\Client(prefix: "/race/"))->all()), " keys\n";', ['cfgstore.data_dir' => "$directory/race"]);

$try = 'try { (new Cfgstore\Client)->get("a"); } catch (Cfgstore\Exception\ExceptionInterface $e) { echo get_class($e), ": ", $e->getMessage(), "\n"; }';
echo php($try, ['cfgstore.data_dir' => "$directory/none", 'cfgstore.autostart' => 0]);
echo php($try, ['cfgstore.data_dir' => "$directory/none", 'cfgstore.cfgstored' => "$directory/missing"]);
file_put_contents("$directory/broken", "#!/bin/sh\necho 'it breaks for this reason' >&2\nexit 3\n"); chmod("$directory/broken", 0755);
echo php($try, ['cfgstore.data_dir' => "$directory/none", 'cfgstore.cfgstored' => "$directory/broken"]);
file_put_contents("$directory/plain", '');
echo php($try, ['cfgstore.data_dir' => "$directory/plain/store"]);
?>
--EXPECTF--
ok - one store
ok - the store outlives its clients
6 keys
Cfgstore\Exception\UnavailableException: %s
Cfgstore\Exception\UnavailableException: %smissing%s
Cfgstore\Exception\UnavailableException: %Ait breaks for this reason%A
Cfgstore\Exception\%s: %splain%s
