<?php
// Makes six hits, four misses and two exceptions, and then ends as ?end= says.
$config = new Cfgstore\Client();
for ($round = 0; $round < 2; $round++) {
    $config->get('pair/a');
    // These two leave the fast path to convert an int.
    $config->getFloat('pair/a');
    $config->getFloat('absent', 1);
}
isset($config['pair/a']);
$config->getBytes('pair/a');
$config->has('pair/a.field');
foreach ([fn () => $config['absent'], fn () => $config->put('absent', NAN)] as $fail) {
    try {
        $fail();
    } catch (Cfgstore\Exception\StoreException) {
    }
}
// PHP then responds to a fatal error with status 200.
ini_set('display_errors', '1');
// This warning replaces a fatal error as the last error.
register_shutdown_function(fn () => @trigger_error('late', E_USER_WARNING));
match ($_GET['end'] ?? '') {
    '' => null,
    '404', '503' => http_response_code((int) $_GET['end']),
    'throw' => throw new Exception(),
    'limit' => ini_set('memory_limit', '6M') . random_bytes(5 << 20),
    'large' => random_bytes(9 << 20),
};
