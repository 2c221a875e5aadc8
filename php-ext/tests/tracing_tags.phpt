--TEST--
The root span gets the revision that a request reads, and a tracer cannot damage a read or a call
--FILE--
<?php
require __DIR__ . '/setup.inc';
require __DIR__ . '/tracers.inc';
require __DIR__ . '/../tracing/RevisionProcessor.php';
ini_set('cfgstore.consistency', 'request');
$client = new Cfgstore\Client(prefix: test_prefix());
$client->put('a', 1);
Tracers::$datadog = 1;
$shared = Tracers::$root->meta;
$client->get('a');
check('Datadog gets a string', Tracers::$root->meta === $shared + ['cfgstore.revision' => (string) $client->revision()]);
check('a copy of the tags is unchanged', $shared === ['env' => 'test']);
check('OpenTelemetry gets a number', Tracers::$root->attributes === ['cfgstore.revision' => $client->revision()]);

foreach (['pin', 'refresh'] as $method) {
    $client->put('a', $method);
    Tracers::$root = new Tracers();
    $client->get('a');
    check('a later read sets no tag', Tracers::$root->attributes === []);
    check("$method() does", $client->$method() === Tracers::$root->attributes['cfgstore.revision']);
}

set_error_handler(fn ($level, $message) => throw new ErrorException($message));
$hooks = [
    'warning' => fn () => trigger_error('unknown fiber', E_USER_WARNING),
    'error' => fn () => no_such_function(),
    'suspension' => fn () => Fiber::suspend(),
    'use of the store' => fn () => [$client->put('b', 1), $client->refresh()],
    'exception' => fn () => throw new LogicException('alarm'),
];
foreach ($hooks as $name => Tracers::$hook) {
    (new Fiber(function () use ($client, $name) {
        echo "$name: ", failure(fn () => $client->refresh() > 0), ', ', failure(fn () => $client->put('a', $name) > 0), "\n";
    }))->start();
}
Tracers::$hook = null;
echo $client->get('a'), "\n", failure(fn () => trigger_error('the handler is back')), "\n";

// Each of two requests in one process ends inside the tracer.
putenv('USE_ZEND_ALLOC=1'); // valgrind runs disable the Zend allocator, which memory_limit needs
foreach (['$client->get("a")' => 'str_repeat("x", 64 << 20)', '$client->put("a", 0)' => 'exit'] as $call => $end) {
    $output = php('require "' . __DIR__ . '/tracers.inc";
        $client = new Cfgstore\Client(prefix: "' . test_prefix() . '");
        Tracers::$hook = function () { echo "<tracer>"; ' . $end . '; };
        register_shutdown_function(fn () => (new Fiber(fn () => print "<{$client->get("a")}>"))->start());
        ' . $call . '; echo "<continued>";', ['memory_limit' => '16M'], true, ['-q', '-T', '2']);
    preg_match_all('/<.*?>/', $output, $found);
    echo implode($found[0]), "\n";
}

$span = new class implements OpenTelemetry\SDK\Trace\ReadWriteSpanInterface, OpenTelemetry\Context\ContextInterface {
    public bool $remote = false;
    public array $set = [];
    function getParentContext() { return $this; }
    function isValid() { return true; }
    function isRemote() { return $this->remote; }
    function setAttribute($key, $value) { $this->set[] = "$key=$value"; }
};
$unreachable = new Cfgstore\Client(endpoints: 'unix:///nonexistent/cfgstore.sock');
ini_set('cfgstore.timeout', '0');
foreach ([[false, $client], [true, $client], [true, $unreachable]] as [$span->remote, $source]) {
    (new Cfgstore\Tracing\RevisionProcessor($source))->onStart($span, $span);
}
check('the processor tags only local roots', $span->set === ["cfgstore.revision={$client->revision()}"]);
?>
--EXPECT--
ok - Datadog gets a string
ok - a copy of the tags is unchanged
ok - OpenTelemetry gets a number
ok - a later read sets no tag
ok - pin() does
ok - a later read sets no tag
ok - refresh() does
warning: no failure: true, no failure: true
error: no failure: true, no failure: true
suspension: no failure: true, no failure: true
use of the store: no failure: true, no failure: true
exception: LogicException: alarm, LogicException: alarm
use of the store
ErrorException: the handler is back
<tracer><use of the store><tracer><use of the store>
<tracer><use of the store><tracer><use of the store>
ok - the processor tags only local roots
