--TEST--
Calls carry the trace context of Datadog, of OpenTelemetry or of the request, and reads send nothing
--FILE--
<?php
require __DIR__ . '/setup.inc';
$directory = getenv('CFGSTORE_TEST_DIR') . '/tracing';
$server = proc_open([getenv('CFGSTORED'), "--data-dir=$directory", '--log-format=json', '--log-level=cfgstore_server::trace=debug'],
    [['file', '/dev/null', 'r'], ['pipe', 'w'], ['file', "$directory.log", 'a']], $pipes);
fgets($pipes[1]);
$traced = function (string $what) use ($directory) {
    $lines = array_map(fn ($line) => json_decode($line, true), file("$directory.log"));
    file_put_contents("$directory.log", '');
    echo "$what:", implode(',', array_map(fn ($line) => ' ' . basename($line['call']) . " {$line['dd.span_id']} {$line['tracestate']}", $lines)), "\n";
};
$endpoints = "unix://$directory/cfgstore.sock";
$client = new Cfgstore\Client(endpoints: $endpoints);
$client->put('a', 0);
$traced('no trace');

putenv('HTTP_TRACEPARENT=' . sprintf('00-%032x-%016x-01', 7, 1));
putenv('HTTP_TRACESTATE=from=request');
echo php('(new Cfgstore\Client())->put("a", 1);', ['cfgstore.endpoints' => $endpoints, 'register_argc_argv' => 0], true, ['-q']);
$traced('a script that does not use $_SERVER');
foreach (["00-\r\n", [], null] as $_SERVER['HTTP_TRACEPARENT']) {
    $client->put('a', 0);
}
$traced('invalid headers');

require __DIR__ . '/tracers.inc';
[$_SERVER['HTTP_TRACEPARENT'], $_SERVER['HTTP_TRACESTATE']] = array_values(Tracers::headers(1));
$client->put('a', 1);
Tracers::$opentelemetry = 2;
$client->put('a', 2);
Tracers::$datadog = 3;
$revision = $client->put('a', 3);
$traced('each source');
$client->get('a');
$client->all();
$traced('reads');
$client->lock('l')->release();
$client->watch(timeout: 60, fromRevision: $revision)->rewind();
$traced('streams');
ini_set('cfgstore.trace', 'off');
$client->put('a', 0);
$traced('off');
proc_terminate($server);
?>
--EXPECT--
no trace:
a script that does not use $_SERVER: Write 1 from=request
invalid headers:
each source: Write 1 span=1, Write 2 span=2, Write 3 span=3
reads:
streams: Hold 3 span=3, Watch 3 span=3
off:
