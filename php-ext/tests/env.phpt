--TEST--
cfgstore.env gives getenv(), $_ENV and $_SERVER the same variables, and only putenv() overrides them
--FILE--
<?php

require __DIR__ . '/setup.inc';
$client = client();
$client->put('first', ['A' => 'first', 'N' => 1.5, 'T' => true, 'E' => null, 'DB' => ['host' => "é\n"], 'a.b' => '=']);
$client->put('second', ['A' => 'second', 'B' => 'stored']);
$client->put('empty', new stdClass());
putenv('B=process');
putenv('OWN=process');
$settings = ['cfgstore.env' => '/env/first, /env/second', 'cfgstore.prefix' => '/other/'];

$show = '$names = ["A", "B", "N", "T", "E", "DB_HOST", "a_b"];
    $forms = [fn ($n) => $_ENV[$n], fn ($n) => $_SERVER[$n], getenv(...), fn ($n) => getenv($n, true),
        fn ($n) => getenv()[$n], fn ($n) => getenv(local_only: true)[$n], fn ($n) => getenv(new SplFileInfo($n))];
    echo implode(" BUT ", array_unique(array_map(fn ($form) => json_encode(array_map($form, $names)), $forms))), " ",
        json_encode([getenv("OWN"), $_ENV["OWN"] ?? 0, $_SERVER["OWN"] ?? 0, getenv("ABSENT")]), "\n";';
foreach ([['EGPCS', 1], ['EGPCS', 0], ['GPCS', 1], ['GPC', 0]] as [$order, $jit]) {
    $more = ['variables_order' => $order, 'auto_globals_jit' => $jit, 'register_argc_argv' => 0];
    // Without auto_globals_jit, php-cgi 8.2 itself reads uninitialised memory, which valgrind reports.
    echo php($show, $settings + $more, cgi: $jit === 1, options: ['-q']);
}
echo php('', $settings, options: ['-r', $show]);
file_put_contents($prepended = getenv('CFGSTORE_TEST_DIR') . '/env-prepended.php', "<?php $show");
echo php('', $settings + ['auto_prepend_file' => $prepended]);
echo php('echo $_ENV["OWN"], "\n";', ['cfgstore.env' => '/env/empty', 'disable_functions' => 'getenv,putenv,exec']);
$info = php('$_SERVER; $_ENV; phpinfo();', $settings);
echo json_encode([str_contains($info, 'cfgstore.env'), str_contains($info, 'DB_HOST')]), "\n";

echo php('
    foreach (["cfgstore.env", "cfgstore.env_allow", "cfgstore.env_children"] as $name) {
        echo json_encode(ini_set($name, "1")), " ";
    }
    try {
        getenv("A", []);
    } catch (TypeError) {
        echo "TypeError\n";
    }
    $_ENV["N"] .= "changed";
    putenv("A=a=b");
    putenv("B");
    echo json_encode([getenv("A"), getenv()["A"], getenv("B"), isset(getenv()["B"]), getenv("N"), $_SERVER["N"]]), "\n";
    ', $settings + ['variables_order' => 'S']);

// Each request changes the document. Together they exceed what a worker keeps.
$client->put('count', ['N' => 0]);
echo php('
    $padding = array_fill(0, 5, str_repeat("x", 120_000));
    (new Cfgstore\Client())->put("/env/count", ["N" => getenv("N") + 1, "P" . getenv("N") => $padding]);
    ob_start(fn () => getenv("N") . $_SERVER["N"] . " ");
    putenv("N=-");', ['cfgstore.env' => '/env/count'], true, ['-q', '-T', '10']);
--EXPECTF--
["first","stored","1.5","true","","\u00e9\n","="] ["process","process","process",false]
["first","stored","1.5","true","","\u00e9\n","="] ["process","process","process",false]
["first","stored","1.5","true","","\u00e9\n","="] ["process",0,"process",false]
["first","stored","1.5","true","","\u00e9\n","="] ["process",0,0,false]
["first","stored","1.5","true","","\u00e9\n","="] ["process","process","process",false]
["first","stored","1.5","true","","\u00e9\n","="] ["process","process","process",false]
process
[true,false]
false false false TypeError
["a=b","a=b",false,false,"1.5","1.5"]
-0 -1 -2 -3 -4 -5 -6 -7 -8 -9%w
Elapsed time: %f sec
