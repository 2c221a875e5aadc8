<?php
// Shared helpers of the benchmarks.

/** Exits with an error. A missing baseline is fatal, because its targets would otherwise go unchecked. */
function fail(string $why): never
{
    fwrite(STDERR, "bench: $why\n");
    exit(1);
}

function median(array $values): float
{
    return percentile($values, 0.5);
}

function percentile(array $values, float $share): float
{
    sort($values);
    return (float) $values[(int) ((count($values) - 1) * $share)];
}

/** Prints a ratio within this run and its upper limit. The run lists the misses at its end. */
function target(string $what, float $ratio, float $limit): void
{
    printf("  %-92s %9.3f x  (target %s: %s)\n", $what, $ratio, $limit, $ratio <= $limit ? 'met' : 'MISSED');
    if ($ratio > $limit) {
        file_put_contents(getenv('BENCH_DIR') . '/missed', "$what\n", FILE_APPEND);
    }
}

/** Returns a typical document of strings, numbers and flags. */
function document(int $keys): array
{
    $document = [];
    for ($i = 0; $i < $keys; $i++) {
        $document["setting_$i"] = match ($i % 4) {
            0 => "db$i.example.org",
            1 => $i * 1000,
            2 => $i % 8 === 2,
            3 => "value number $i",
        };
    }
    return $document;
}

/** Returns a field of a /proc file, in KiB. */
function kib(string $field, string $file = '/proc/self/status'): int
{
    return preg_match("/^$field:\s*(\d+)/m", (string) file_get_contents($file), $found) ? (int) $found[1] : fail("no $field in $file");
}
