<?php

/**
 * Compares Laravel with and without the package, behind php-fpm with opcache, cached configuration and Composer's
 * optimised autoloader. CFGSTORE_FRAMEWORK selects the version (scripts/fetch/get-framework.sh); default: Laravel 10.
 * usage: laravel.php [ROUNDS]
 */

declare(strict_types=1);

use Cfgstore\Tests\Support\Fpm;
use Cfgstore\Tests\Support\Process;
use Cfgstore\Tests\Support\Wait;

$root = dirname(__DIR__, 2);
$rounds = (int) ($argv[1] ?? 9);
$build = getenv('BENCH_BUILD');
$folder = getenv('BENCH_DIR') . '/laravel';
mkdir("$folder/php", 0755, true);
mkdir("$folder/cfgstore");
putenv("CFGSTORE_TEST_DIR=$folder");
putenv('CFGSTORE_PHP=' . PHP_BINARY);
putenv('CFGSTORE_DATA_DIR=' . getenv('BENCH_DIR') . '/store-laravel');
require __DIR__ . '/targets.inc';
require "$root/bindings/php/tests/Support/bootstrap.php";

$run = fn (array $command, ?string $cwd = null): string => (new Process($command, [], $cwd))->succeed();
$run(["$root/scripts/setup.sh", 'test-frameworks']);
$extensions = ['ctype', 'dom', 'iconv', 'intl', 'mbstring', 'pdo', 'pdo_sqlite', 'phar', 'tokenizer'];
file_put_contents("$folder/php/php.ini", 'extension=' . implode("\nextension=", $extensions));
file_put_contents("$folder/cfgstore/php.ini", "extension=$build/cfgstore.so\ncfgstore.cfgstored=$build/cfgstored");
putenv("PHP_INI_SCAN_DIR=$folder/php");
putenv('COMPOSER_ALLOW_SUPERUSER=1');
putenv("COMPOSER_HOME=$folder/composer");

// Debian's many autoloaders would slow Laravel down, and flatter every ratio. Composer's class map replaces them.
$run(["$root/examples/laravel/install.sh", $template = "$folder/template"]);
$libraries = realpath("$template/framework") . '/usr/share/php';
$listFiles = 'require "vendor/autoload.php"; echo implode("\n", get_included_files());';
$loaded = $run([PHP_BINARY, '-r', $listFiles], $template);
$functions = array_filter(explode("\n", $loaded), fn (string $file): bool => str_starts_with($file, $libraries)
    && preg_match('#/(helpers|[fF]unctions?|dump|bootstrap)\.php$#', $file));
$manifest = json_decode(file_get_contents("$template/composer.json"), true);
$manifest['autoload'] = ['files' => array_values($functions), 'classmap' => [$libraries]] + $manifest['autoload'];
file_put_contents("$template/composer.json", json_encode($manifest));
$run([PHP_BINARY, '/usr/bin/composer', 'dump-autoload', '--optimize', '--no-scripts'], $template);
copy(__DIR__ . '/laravel-reads.php', "$template/public/reads.php");

$put = fn (string $key, mixed $value): string => $run(["$build/cfgctl", 'put', "/shop/prod/$key", json_encode($value)]);
$put('shop', ['theme' => ['colour' => 'red']]);
for ($i = 0; $i < 50; $i++) {
    $put("document$i", document(20));
}

$setting = 'CFGSTORE_PREFIX=/shop/prod/';
$variants = [
    'alone' => ['', []],
    'floor' => ['', ['App\EmptyProvider']],
    'store' => [$setting, ['Cfgstore\Laravel\CfgstoreServiceProvider']],
    'maint' => ["$setting\nCFGSTORE_MAINTENANCE=true", ['Cfgstore\Laravel\CfgstoreServiceProvider']],
];
$timed = $variants;

// These applications have more settings in the section that they read, or a throttled route.
$run([PHP_BINARY, "-dextension=$build/cfgstore.so", '-r', '$client = new Cfgstore\\Client();
    $client->put("/shop/keys/shop", $shop = ["theme" => ["colour" => "red"]]);
    $client->put("/shop/large/shop", $shop + ["items" => array_fill(0, 3200, ["title" => "Product", "price" => 99])]);
    for ($i = 0; $i < 3000; $i++) $client->put("/shop/keys/shop/key$i", $i);']);
$throttled = "\nCACHE_STORE=cfgstore";
$settingsOf = ['keys' => 'keys/', 'large' => 'large/', 'writes' => "prod/$throttled", 'both' => "large/$throttled"];
foreach ($settingsOf as $name => $rest) {
    $variants[$name] = ["CFGSTORE_PREFIX=/shop/$rest", $variants['store'][1]];
}
$env = [];
foreach ($variants as $name => [$settings, $providers]) {
    $run(['cp', '-a', $template, $path = "$folder/$name"]);
    file_put_contents("$path/.env", $settings);
    file_put_contents("$path/app/EmptyProvider.php", '<?php namespace App;
        class EmptyProvider extends \Illuminate\Support\ServiceProvider {}');
    if (str_contains($settings, $throttled)) {
        $providers[] = 'App\Throttling';
        file_put_contents("$path/app/Throttling.php", '<?php namespace App;
            class Throttling extends \Illuminate\Support\ServiceProvider { function boot() {
                $throttle = \Illuminate\Routing\Middleware\ThrottleRequests::class . ":1000,60";
                $this->app["router"]->matched(fn ($event) => $event->route->middleware($throttle));
            } }');
    }
    $packages = var_export($providers ? ['package' => ['providers' => $providers]] : [], true);
    file_put_contents("$path/bootstrap/cache/packages.php", "<?php return $packages;");
    $run([PHP_BINARY, 'artisan', 'config:cache'], $path);
    $env[$name] = $settings === '' ? [] : ['PHP_INI_SCAN_DIR' => "$folder/php:$folder/cfgstore"];
}
echo "\n", trim($run([PHP_BINARY, 'artisan', '--version'], "$folder/alone")), " behind php-fpm\n";

$ini = ['opcache.validate_timestamps' => 0, 'opcache.file_update_protection' => 0];
$request = function (Fpm $pool, string $name) use ($folder, $variants): void {
    $colour = $pool->request("$folder/$name/public/index.php")->json()['colour'] ?? null;
    $colour === ($variants[$name][0] === '' ? 'blue' : 'red') || fail("the application '$name' gave a wrong page");
};
$pools = array_map(fn (array $env): Fpm => new Fpm($env, $ini), array_intersect_key($env, $timed));

$reads = [];
for ($round = 0; $round < $rounds * 5; $round++) {
    foreach ($pools['store']->request("$folder/store/public/reads.php")->json() as $what => [$ours, $theirs]) {
        $reads[$what][] = [$ours, $theirs, $ours / $theirs];
    }
}
// Two goals lie at or below what Laravel itself costs. They are printed, and the distance from that floor is checked.
$figure = fn (string $what, float $ratio, string $note = ''): int => printf("  %-92s %9.3f x  $note\n", $what, $ratio);
$ratios = [];
foreach ($reads as $what => $samples) {
    [$ours, $theirs, $ratios[$what]] = array_map(fn (int $i): float => median(array_column($samples, $i)), [0, 1, 2]);
    $line = sprintf('%s: %.0f ns / %.0f ns in the cached configuration', $what, $ours, $theirs);
    match (true) {
        $what === 'config(), stored key' => $figure($line, $ratios[$what], 'goal 0.5'),
        $what === 'get(), stored key' => target($line, $ratios[$what], 0.5),
        $what === 'config(), floor', str_starts_with($what, 'first') => $figure($line, $ratios[$what]),
        default => target($line, $ratios[$what], 1.15),
    };
}
target('config(), stored key / floor', $ratios['config(), stored key'] / $ratios['config(), floor'], 1.15);

// The worker's CPU time includes the kernel, but varies by more than the 1 % in question.
$micros = [];
for ($round = 0; $round < $rounds * 20; $round++) {
    foreach ($pools as $name => $pool) {
        $master = $pool->process->pid;
        $worker = (int) Wait::until('a worker', fn () => file_get_contents("/proc/$master/task/$master/children"));
        $request($pool, $name);
        $before = (int) file_get_contents("/proc/$worker/schedstat");
        for ($i = 0; $i < 10; $i++) {
            $request($pool, $name);
        }
        $micros[$name][] = ((int) file_get_contents("/proc/$worker/schedstat") - $before) / 10_000;
    }
}
$pools = $pool = null;

// Instructions repeat. Callgrind writes one file for each request, and the first ones fill opcache.
$instructions = [];
foreach ($variants as $name => $variant) {
    $callgrind = ['valgrind', '--tool=callgrind', '--dump-after=php_request_shutdown'];
    $pool = new Fpm($env[$name], $ini, 1, [...$callgrind, "--callgrind-out-file=$folder/$name.%p"]);
    for ($i = 0; $i < 16; $i++) {
        $request($pool, $name);
    }
    $pool->stop();
    $instructions[$name] = median(array_map(
        fn (string $file): int => preg_match('/^summary: (\d+)/m', file_get_contents($file), $sum) ? (int) $sum[1] : 0,
        glob("$folder/$name.*.1[0-4]") ?: fail('callgrind counted nothing'),
    ));
}

printf("  a request alone: %d instructions, %.0f µs of CPU\n", $instructions['alone'], median($micros['alone']));
$titles = ['floor' => 'an empty provider (floor)', 'store' => 'the package', 'maint' => 'its maintenance mode too'];
foreach ($titles as $name => $title) {
    $cpu = median(array_map(fn (float $with, float $bare): float => $with / $bare, $micros[$name], $micros['alone']));
    $line = sprintf('a minimal request with %s / alone, in instructions (CPU time: %.3f)', $title, $cpu);
    $figure($line, $instructions[$name] / $instructions['alone'], $name === 'store' ? 'goal 1.01' : '');
}
target('a minimal request with the package / floor', $instructions['store'] / $instructions['floor'], 1.03);
target('a request with 3,000 keys in a section / one document', $instructions['keys'] / $instructions['store'], 1.2);
$throttle = $instructions['writes'] - $instructions['store'];
$line = "a throttled request with 100 KB, less the throttle's $throttle instructions / unthrottled";
target($line, ($instructions['both'] - $throttle) / $instructions['large'], 1.1);
