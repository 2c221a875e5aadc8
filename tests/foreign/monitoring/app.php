<?php
$config = new Cfgstore\Client();
$config->get('app/time', null);

switch ($_SERVER['QUERY_STRING']) {
    case 'fail':
        http_response_code(500);
        break;
    case 'block':
        $test = stream_socket_client('tcp://127.0.0.1:9003');
        stream_set_timeout($test, 3600);
        fwrite($test, getmypid() . "\n");
        fgets($test);
        break;
    case 'work':
        try {
            $config->put('app/time', ['now' => hrtime(true)]);
        } catch (Exception) {
            // The page still works while the cluster accepts no writes.
        }
}
