<?php
// Measures the share of CPU time that monitoring costs a host on which php-fpm keeps one core busy.
//
// This is the worst case: a request only makes 20 reads, and no web server adds to its cost. Pools with and without
// cfgstore.stats take turns. The addition in each read happens in both, so only the part "reads" can show its cost.
// usage: bench.sh ROUNDS monitoring
require __DIR__ . '/targets.inc';

const WORKERS = 8;
const REQUESTS_PER_TURN = 500;
const SCRAPES_PER_ROUND = 100;
// One scrape in ten seconds, and the agent's two scans in that time, which cost less than a scrape each.
const SCRAPES_PER_SECOND = 0.3;
$rounds = (int) $argv[1];
$directory = getenv('BENCH_DIR');
$store = ini_get('cfgstore.data_dir');

/** Sends a request to a unix socket and returns the whole response. */
function exchange(string $socket, string $request): string
{
    $stream = stream_socket_client("unix://$socket") ?: fail("cannot connect to $socket");
    fwrite($stream, $request);
    return stream_get_contents($stream);
}

function fastcgi_request(string $script): string
{
    $record = fn (int $type, string $body = '') => pack('CCnnxx', 1, $type, 1, strlen($body)) . $body;
    $pair = fn (string $name, string $value) => pack('CN', strlen($name), strlen($value) | 1 << 31) . $name . $value;
    [$begin, $parameters, $input] = [1, 4, 5];
    return $record($begin, pack('nx6', 1)) . $record($parameters, $pair('SCRIPT_FILENAME', $script) . $pair('REQUEST_METHOD', 'GET'))
        . $record($parameters) . $record($input);
}

(new Cfgstore\Client())->put('document', document(100));
file_put_contents("$directory/page.php", '<?php for ($i = 0; $i < 20; $i++) cfgstore_get("document"); echo "pid=", getmypid(), ";";');
$pool = fn (string $stats) => "[stats-$stats]\nlisten = $directory/$stats.sock\npm = static\npm.max_children = " . WORKERS
    . "\nphp_admin_flag[cfgstore.stats] = $stats\n";
file_put_contents("$directory/fpm.conf", "[global]\nerror_log = $directory/fpm.log\n" . $pool('on') . $pool('off'));
putenv('PATH=' . getenv('PATH') . ':/usr/sbin');
$fpm = proc_open(['php-fpm' . PHP_MAJOR_VERSION . '.' . PHP_MINOR_VERSION, '-nFR', '-y', "$directory/fpm.conf", '-dzend_extension=opcache',
    '-dopcache.file_update_protection=0', '-dextension=' . getenv('BENCH_BUILD') . '/cfgstore.so', "-dcfgstore.data_dir=$store"], [], $pipes);
register_shutdown_function(fn () => proc_terminate($fpm) && proc_close($fpm));
while (!@stream_socket_client("unix://$directory/off.sock")) {
    proc_get_status($fpm)['running'] || fail('php-fpm did not start');
    usleep(10_000);
}

$request = fastcgi_request("$directory/page.php");
$workers = $ns = ['on' => [], 'off' => []];
foreach (['on', 'off'] as $stats) {
    while (count($workers[$stats]) < WORKERS) {
        preg_match('/pid=(\d+);/', $response = exchange("$directory/$stats.sock", $request), $found) || fail($response);
        $workers[$stats][$found[1]] = "/proc/$found[1]/schedstat";
    }
}
// This makes the store create the counters of the workers' user, which it would otherwise do within five seconds.
$scrape = fn () => exchange("$store/cfgstore.sock", "GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
$scrape();
$cpu_ns = fn (string $stats) => array_sum(array_map(fn ($file) => (int) file_get_contents($file), $workers[$stats]));
for ($turn = 0; $turn < 20 * $rounds; $turn++) {
    foreach ($turn % 2 ? ['on', 'off'] : ['off', 'on'] as $stats) {
        $before = $cpu_ns($stats);
        for ($i = 0; $i < REQUESTS_PER_TURN; $i++) {
            exchange("$directory/$stats.sock", $request);
        }
        $ns[$stats][] = ($cpu_ns($stats) - $before) / REQUESTS_PER_TURN;
    }
}

str_contains($scrape(), 'pool="stats-on"') && !str_contains($scrape(), 'stats-off') || fail('exactly one pool must have metrics');
$agent_seconds = fn () => preg_match('/^process_cpu_seconds_total (\S+)/m', $scrape(), $found) ? (float) $found[1] : fail('no CPU time');
$before = $agent_seconds();
for ($i = 1; $i < SCRAPES_PER_ROUND * $rounds; $i++) {
    $scrape();
}
$scrape_seconds = ($agent_seconds() - $before) / $i;

$added = array_map(fn ($on, $off) => $on - $off, $ns['on'], $ns['off']);
[$in_workers, $in_agent] = [100 * median($added) / median($ns['off']), 100 * $scrape_seconds * SCRAPES_PER_SECOND];
printf("\nMonitoring of php-fpm, with requests of %.1f µs of CPU time:\n", median($ns['off']) / 1000);
printf("  counting adds %.0f ns to a request (quartiles of the turns: %.0f and %.0f): %.3f %%\n", median($added), percentile($added, 0.25), percentile($added, 0.75), $in_workers);
printf("  a scrape costs the embedded store %.2f ms: %.3f %%\n", $scrape_seconds * 1000, $in_agent);
target('time of both / time of one busy core', (max(0, $in_workers) + $in_agent) / 100, 0.01);
