<?php
// Checks that memory stays flat over ten million reads of a document that changes every 10 ms, in both value modes.
//
// Immutable mode runs many requests in one process (php-cgi -T); refcounted mode runs one long script. The reader
// alternates between a burst of reads and waiting for the next change. Replaced immutable values are kept for a minute
// or up to 64 MiB, so the document is large enough to reach that limit early.
// usage: bench.sh ROUNDS memory
require __DIR__ . '/targets.inc';

const READS = 10_000_000;
const CHANGES = 2_000;
const CHANGE_EVERY_US = 10_000;
$directory = getenv('BENCH_DIR');

$reader = <<<'PHP'
$config = new Cfgstore\Client();
$config->refresh();
$from = $config->get('document')['number'];
for ($i = 0; $i < BURST; $i++) {
    $document = $config->get('document');
}
while ($config->get('document')['number'] === $from) {
    usleep(500);
    $config->refresh();
}
preg_match('/VmRSS:\s*(\d+)/', file_get_contents('/proc/self/status'), $found);
fwrite($log, "$found[1]\n");
PHP;
$head = '<?php const BURST = ' . intdiv(READS, CHANGES) . '; $log = fopen(' . var_export("$directory/rss", true) . ', "a");';
file_put_contents("$directory/request.php", "$head\n$reader");
file_put_contents("$directory/script.php", "$head\nfor (\$round = 0; \$round < " . CHANGES . "; \$round++) {\n$reader\n}");
file_put_contents("$directory/writer.php", '<?php $config = new Cfgstore\Client(); $document = json_decode(file_get_contents(' . var_export("$directory/document.json", true) . '), true);
for ($n = 1, $next = hrtime(true); !file_exists(' . var_export("$directory/stop", true) . '); $n++) {
    $config->put("document", ["number" => $n] + $document);
    $next += ' . CHANGE_EVERY_US . ' * 1000;
    usleep((int) max(0, ($next - hrtime(true)) / 1000));
}');
file_put_contents("$directory/document.json", json_encode(document(1_500)));

$command = function (string $binary, array $settings, string ...$arguments): array {
    $settings += ['extension' => getenv('BENCH_BUILD') . '/cfgstore.so', 'cfgstore.cfgstored' => getenv('BENCH_BUILD') . '/cfgstored',
        'cfgstore.data_dir' => ini_get('cfgstore.data_dir'), 'max_execution_time' => 0];
    $command = [$binary, '-n'];
    foreach ($settings as $name => $value) {
        array_push($command, '-d', "$name=$value");
    }
    return [...$command, ...$arguments];
};
(new Cfgstore\Client())->put('document', ['number' => 0] + document(1_500));
$cgi = 'php-cgi' . PHP_MAJOR_VERSION . '.' . PHP_MINOR_VERSION;
printf("\n%s reads of a document of 1,500 keys that changes every %d ms:\n", number_format(READS), CHANGE_EVERY_US / 1000);
foreach (['immutable' => [$cgi, ['-q', '-T', (string) CHANGES, "$directory/request.php"]], 'refcounted' => [PHP_BINARY, ["$directory/script.php"]]] as $mode => [$binary, $arguments]) {
    file_put_contents("$directory/rss", '');
    @unlink("$directory/stop");
    $writer = proc_open($command(PHP_BINARY, [], "$directory/writer.php"), [], $pipes);
    $begin = hrtime(true);
    $reader = proc_open($command($binary, ['cfgstore.value_mode' => $mode, 'cfgstore.consistency' => 'request'], ...$arguments), [1 => ['file', '/dev/null', 'w'], 2 => ['file', "$directory/reader.log", 'w']], $pipes);
    proc_close($reader);
    $seconds = (hrtime(true) - $begin) / 1e9;
    touch("$directory/stop");
    proc_close($writer);
    $rss = array_map('intval', file("$directory/rss"));
    count($rss) === CHANGES || fail("$mode: " . count($rss) . ' rounds of ' . CHANGES . ': ' . file_get_contents("$directory/reader.log"));
    // By then, more than 64 MiB have been replaced.
    $half = intdiv(CHANGES, 2);
    $middle = median(array_slice($rss, $half, 100));
    $end = median(array_slice($rss, -100));
    target(sprintf('%s: memory at the end (%.1f MB) / memory halfway (%.1f MB), %.0f s', $mode, $end / 1024, $middle / 1024, $seconds), $end / $middle, 1.02);
}
