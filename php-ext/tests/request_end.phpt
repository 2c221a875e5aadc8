--TEST--
The pinned revision and the start position of watches are reset at the end of a request
--FILE--
<?php
require __DIR__ . '/setup.inc';
$client = client();
$client->put('n', 0);
// php-cgi -T runs the script repeatedly in one process. Another process changes the value between the requests.
$log = getenv('CFGSTORE_TEST_DIR') . '/request_end';
$begin = <<<'PHP'
$log = getenv('CFGSTORE_TEST_DIR') . '/request_end';
$turn = substr_count((string) @file_get_contents($log), "\n");
$client = new Cfgstore\Client(prefix: '/request_end/');
PHP;
$end = <<<'PHP'
file_put_contents($log, "$line\n", FILE_APPEND);
proc_close(proc_open(json_decode(getenv('CFGSTORE_WRITE')), [], $pipes));
exit;
PHP;
file_put_contents("$log.php", '<?php $client = new Cfgstore\Client(prefix: "/request_end/"); $client->put("n", $client->get("n") + 1);');
putenv('CFGSTORE_WRITE=' . json_encode(php_command("$log.php")));
foreach ([
    'pins' => '$revision = $turn === 0 ? $client->pin() : 0; $line = "request $turn reads " . $client->get("n");',
    'watches' => 'if ($turn === 0) { $line = "request 0 reads " . $client->get("n"); } else { $line = "request $turn receives changes:";
        foreach ($client->watch("n", timeout: 0.0) as $change) { $line .= " $change->value"; } }',
] as $name => $code) {
    @unlink($log);
    $client->put('n', 0);
    php("$begin\n$code\n$end", [], true, ['-q', '-T', '3']);
    echo "$name:\n", file_get_contents($log);
}
?>
--EXPECT--
pins:
request 0 reads 0
request 1 reads 1
request 2 reads 2
watches:
request 0 reads 0
request 1 receives changes:
request 2 receives changes:
