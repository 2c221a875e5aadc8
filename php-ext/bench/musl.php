<?php

/**
 * Compares reads in a PHP with musl and in one with glibc, in alternating rounds on one store.
 * usage: musl.php GLIBC_PHP GLIBC_EXTENSION MUSL_PHP MUSL_EXTENSION CFGCTL
 */

declare(strict_types=1);

const ROUNDS = 15;
const READS = [
    'get' => '$config->get("number")',
    'get of a document' => '$config->get("database")',
    'getInt of a path' => '$config->getInt("database.port")',
    'get of a missing key' => '$config->get("none", 0)',
];
const LOOP = '$config = new Cfgstore\Client();
    (function () use ($config) {
        %1$s;
        $began = hrtime(true);
        for ($i = 0; $i < 200000; $i++) { %1$s; %1$s; %1$s; %1$s; %1$s; }
        echo (hrtime(true) - $began) / 1e6;
    })();';

[, $glibc, $glibcExtension, $musl, $muslExtension, $cfgctl] = $argv;
$run = static function (string ...$command): string {
    exec(implode(' ', array_map(escapeshellarg(...), $command)), $output, $status);
    return $status === 0 ? implode("\n", $output) : throw new RuntimeException("$command[0] failed");
};
$median = static function (array $values): float {
    sort($values);
    return (float) $values[intdiv(count($values), 2)];
};
putenv('CFGSTORE_DATA_DIR=' . $directory = $run('mktemp', '-d'));
try {
    $run($cfgctl, 'put', 'number', '1');
    $run($cfgctl, 'put', 'database', '{"host": "db1", "port": 5432}');
    printf("%-32s %8s %8s %6s (target: at most 1.3)\n", 'ns per read', 'glibc', 'musl', 'ratio');
    foreach (['request' => 'immutable', 'latest' => 'refcounted'] as $consistency => $mode) {
        $settings = ['-n', "-dcfgstore.consistency=$consistency", "-dcfgstore.value_mode=$mode"];
        foreach (READS as $name => $read) {
            $times = [];
            for ($round = 0; $round < ROUNDS; $round++) {
                foreach ([[$glibc, $glibcExtension], [$musl, $muslExtension]] as $side => [$php, $extension]) {
                    $arguments = [...$settings, "-dextension=$extension", '-r', sprintf(LOOP, $read)];
                    $times[$side][] = (float) $run($php, ...$arguments);
                }
            }
            $ratios = array_map(static fn (float $old, float $new): float => $new / $old, ...$times);
            printf("%-32s %8.1f %8.1f %6.2f\n", "$name, $consistency", ...array_map($median, [...$times, $ratios]));
        }
    }
} finally {
    $run($cfgctl, 'stop');
    $run('rm', '-r', $directory);
}
