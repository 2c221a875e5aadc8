--TEST--
Memory stays bounded for cached misses, replaced values in a long request, prefixes and timeouts
--INI--
cfgstore.value_mode=immutable
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/limits
--FILE--
<?php
require __DIR__ . '/setup.inc';
$client = client();
function resident_kib(): int { preg_match('/VmRSS:\s*(\d+)/', file_get_contents('/proc/self/status'), $m); return (int) $m[1]; }
function growth_kib(callable $body): int { $before = resident_kib(); $body(); gc_collect_cycles(); return getenv('CFGSTORE_VALGRIND') ? 0 : resident_kib() - $before; }
$divisor = getenv('CFGSTORE_VALGRIND') ? 20 : 1;
$client->put('a', 1);
growth_kib(fn () => $client->has('warm'));
// The record of reads for watches has a limit of its own, which this reaches.
for ($i = 0; $i < 100_000 / $divisor; $i++) { $client->has("recorded/$i"); }
// 200,000 cached misses would take about 25 MiB.
check('misses', growth_kib(function () use ($client, $divisor) { for ($i = 0; $i < 200_000 / $divisor; $i++) { if ($client->has("absent/$i")) echo "unexpected key\n"; } }) < 4096);
check('prefixes', growth_kib(function () use ($divisor) { for ($i = 0; $i < 5000 / $divisor; $i++) { (new Cfgstore\Client(prefix: "/many/$i/"))->has('x'); } }) < 4096);
check('timeouts', growth_kib(function () use ($divisor) { for ($i = 1; $i <= 40 / $divisor; $i++) { (new Cfgstore\Client(prefix: test_prefix(), timeout: 20 + $i))->put('a', $i); } }) < 8192);
// This request never ends, so replaced immutable values accumulate up to 64 MiB. Later values are refcounted.
$held = null;
$size = growth_kib(function () use ($client, $divisor, &$held) {
    for ($i = 0; $i < 150 / $divisor; $i++) {
        $client->put('large', array_fill(0, 32_000, $i)); // 1 MiB as a value
        $value = $client->get('large');
        if ($value[31_999] !== $i) { echo "wrong value $value[31999] at $i\n"; }
        $held ??= $value;
    }
});
check("old values", $size < 90 * 1024);
check('an early value is still intact', $held === array_fill(0, 32_000, 0) && $client->get('a') >= 1);
?>
--EXPECT--
ok - misses
ok - prefixes
ok - timeouts
ok - old values
ok - an early value is still intact
