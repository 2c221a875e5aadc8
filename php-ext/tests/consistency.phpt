--TEST--
A web request sees one revision until it writes or refreshes; a script sees the newest, unless it pins one
--FILE--
<?php
require __DIR__ . '/setup.inc';
$client = client();
$client->put('a', 1);
$client->put('b', 1);
// Each line on standard input signals that another process has made a change between two reads.
$code = <<<'PHP'
$stdin = fopen('php://stdin', 'r');
$client = new Cfgstore\Client(prefix: '/consistency/');
$other = new Cfgstore\Client(prefix: '');
function step(string $what) { global $client, $stdin; echo $what, ': ', json_encode([$client->get('a'), $client->get('b')]), "\n"; flush(); fgets($stdin); }
step('first');
step('later');
if ($client->status()->consistency === 'request') {
    $client->put('own', 1);
    step('after its own write');
    step('later');
    $client->refresh();
    step('after refresh()');
    ini_set('cfgstore.consistency', 'latest'); $client->refresh();
    step('latest');
    step('later');
} else {
    $client->pin();
    step('pinned');
    step('pinned');
    $client->refresh();
    step('refreshed');
    step('and still pinned');
    $client->unpin();
    step('unpinned');
}
// Other tests write to this store too, so the newest revision may move between two calls.
$revisions = [$client->revision(), $other->revision(), $client->revision()];
$isOrdered = $revisions[0] <= $revisions[1] && $revisions[1] <= $revisions[2];
echo 'clients agree: ', json_encode($client->get('a') === $other->get('/consistency/a') && $isOrdered), "\n";
PHP;
foreach (['cgi' => [true, []], 'script' => [false, []], 'script with consistency=request' => [false, ['cfgstore.consistency' => 'request']], 'cgi with consistency=latest' => [true, ['cfgstore.consistency' => 'latest']], 'cgi script' => [true, []]] as $name => [$cgi, $settings]) {
    $client->transaction()->put('a', 1)->put('b', 1)->commit();
    $http = $cgi && $name !== 'cgi script';
    $process = php_start($code, $settings, $cgi, $cgi ? ['-q'] : [], $http);
    while ($http && trim(fgets($process->output)) !== '') {
        // Skip the headers of the response.
    }
    echo "$name\n";
    $n = 1;
    while (($line = fgets($process->output)) !== false) {
        echo "  $line";
        $n++;
        $client->transaction()->put('a', $n)->put('b', $n)->commit();
        await('the mirror', fn () => $client->get('b') === $n);
        @fwrite($process->input, "\n"); // the child exits without reading the last line
    }
    proc_close($process->handle);
}
?>
--EXPECT--
cgi
  first: [1,1]
  later: [1,1]
  after its own write: [3,3]
  later: [3,3]
  after refresh(): [5,5]
  latest: [6,6]
  later: [7,7]
  clients agree: true
script
  first: [1,1]
  later: [2,2]
  pinned: [3,3]
  pinned: [3,3]
  refreshed: [5,5]
  and still pinned: [5,5]
  unpinned: [7,7]
  clients agree: true
script with consistency=request
  first: [1,1]
  later: [1,1]
  after its own write: [3,3]
  later: [3,3]
  after refresh(): [5,5]
  latest: [6,6]
  later: [7,7]
  clients agree: true
cgi with consistency=latest
  first: [1,1]
  later: [2,2]
  pinned: [3,3]
  pinned: [3,3]
  refreshed: [5,5]
  and still pinned: [5,5]
  unpinned: [7,7]
  clients agree: true
cgi script
  first: [1,1]
  later: [2,2]
  pinned: [3,3]
  pinned: [3,3]
  refreshed: [5,5]
  and still pinned: [5,5]
  unpinned: [7,7]
  clients agree: true
