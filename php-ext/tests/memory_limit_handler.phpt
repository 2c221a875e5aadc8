--TEST--
An output handler can use the client when a read reaches memory_limit
--FILE--
<?php
require __DIR__ . '/setup.inc';
client()->put('large', array_fill(1, 900, str_repeat('x', 1000)));
putenv('USE_ZEND_ALLOC=1'); // valgrind turns it off, and memory_limit with it

$code = <<<'PHP'
$client = new Cfgstore\Client(prefix: '/memory_limit_handler/');
ob_start(function () use ($client) {
    fwrite(STDERR, 'started ');
    $client->put('small', getmypid());
    fwrite(STDERR, $client->get('small') === getmypid() ? 'finished' : 'wrong value');
    return '';
});
while (memory_get_usage() < 1_500_000) {
    $ballast[] = str_repeat('x', 4000);
}
fwrite(STDERR, 'reading ');
PHP;
foreach (['get', 'getBytes', 'entry', 'all'] as $method) {
    $output = php("$code \$client->$method('large');", ['memory_limit' => '2M']);
    // Most builds of PHP call the handler inside the failed allocation. Some do not call it at all.
    $ok = preg_match('/^reading (started finished)?\s*Fatal error: Allowed memory size/', $output) === 1;
    check($method, $ok);
    echo $ok ? '' : $output;
}
?>
--EXPECT--
ok - get
ok - getBytes
ok - entry
ok - all
