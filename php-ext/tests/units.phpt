--TEST--
A unit of work is counted and tagged like a request, leaves a web request whole, and keeps no memory
--FILE--
<?php

require __DIR__ . '/setup.inc';
require __DIR__ . '/tracers.inc';
$client = client();
$first = $client->put('k', ['n' => 1]);

foreach ([1, 2] as $n) {
    $client->beginRequest();
    Tracers::$root = new Tracers();
    $client->get('k');
    check("unit $n is tagged", Tracers::$root->attributes === ['cfgstore.revision' => $client->revision()]);
    $client->put('k', ['n' => $n + 1]);
    check('it sees its own write', $client->get('k.n') === $n + 1);
}
$client->endRequest();

$open = '$client = new Cfgstore\Client("' . test_prefix() . '");';
echo php($open . '
    foreach ([false, true, false] as $failed) {
        $client->beginRequest();
        $client->get("k");
        $client->endRequest($failed);
        $client->endRequest(true);
    }
    $client->beginRequest();
    $client->beginRequest();
    exit(255);', ['cfgstore.client_name' => 'units']);
await('the counts', fn () => pool_counter('units', 'requests') >= 5);
echo pool_counter('units', 'requests'), ' units, ', pool_counter('units', 'request_errors'), " failed\n";

$web = php_start($open . '
    $lock = $client->lock("web");
    $before = $client->get("k.n");
    echo "\nready\n";
    flush();
    fgets(fopen("php://stdin", "r"));
    $client->beginRequest();
    $client->endRequest();
    echo json_encode([$client->get("k.n") === $before, $lock->isHeld()]);', [], true, ['-q'], true);
while (trim(fgets($web->output)) !== 'ready') {
    // Skip the headers of the response.
}
$client->put('k', ['n' => 9]);
fwrite($web->input, "\n");
echo 'a web request keeps its revision and lock: ', stream_get_contents($web->output), "\n";

$nowhere = ['cfgstore.endpoints' => 'unix:///nonexistent/cfgstore.sock'];
echo php($open . '$client->beginRequest(); $client->endRequest(); echo "no store is needed\n";', $nowhere);

// Every unit asks for a name of its own, and every ten thousandth writes and forgets a lock.
echo php($open . '
    $units = getenv("CFGSTORE_VALGRIND") ? 400 : 1_000_000;
    $resident = fn () => 4096 * (int) explode(" ", file_get_contents("/proc/self/statm"))[1];
    for ($n = 0; $n < $units; $n++) {
        $client->beginRequest();
        $view = $client->view();
        $view->get("k.n");
        $view->has("k.$n");
        if ($n % 10_000 === 0) {
            $lock = $client->lock("unit", wait: 60);
            $client->put("k", ["n" => $n]);
            $view->get("k.n");
        }
        $client->endRequest();
        $early ??= $n === $units / 4 ? [memory_get_usage(), $resident()] : null;
    }
    $growth = [memory_get_usage() - $early[0], $resident() - $early[1]];
    echo getenv("CFGSTORE_VALGRIND") || max($growth) < 2_000_000 ? "flat" : json_encode($growth);');
--EXPECT--
ok - unit 1 is tagged
ok - it sees its own write
ok - unit 2 is tagged
ok - it sees its own write
5 units, 2 failed
a web request keeps its revision and lock: [true,true]
no store is needed
flat
