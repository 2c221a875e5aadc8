<?php

// The value of "mode" says how the request ends. The page prints both keys of the release.

$config = new Cfgstore\Client(prefix: '/shop/');
if ($_SERVER['QUERY_STRING'] === 'other') {
    exit($config->get('other', 'other'));
}
if (isset($_GET['as'])) {
    $config->setSubject($_GET['as']);
}
$mode = $config->get('mode');
match ($mode) {
    'throw' => throw new RuntimeException('broken'),
    'status' => http_response_code(503),
    'crash' => exec('kill -SEGV ' . getmypid()),
    'hang' => sleep(600),
    default => null,
};
echo $mode, ' ', $config->get('partner', 'absent');
