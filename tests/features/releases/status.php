<?php

// Takes the steps of the query, such as "code=503&echo". Only a request with the step "read" or "page" is counted.

foreach (explode('&', $_SERVER['QUERY_STRING']) as $step) {
    [$name, $value] = explode('=', urldecode($step) . '=');
    match ($name) {
        'read' => (new Cfgstore\Client())->get('/shop/mode'),
        'code' => http_response_code((int) $value),
        'header' => header($value),
        'second' => header($value, false),
        'third' => header('X-A: b', true, (int) $value),
        'remove' => header_remove($value),
        'callback' => header_register_callback(fn () => header($value)),
        'shutdown' => register_shutdown_function(fn () => header($value)),
        'echo' => print('text'),
        'page' => print(str_repeat('x', (new Cfgstore\Client())->get('/shop/mode', null) ? 634 : 5409)),
        'flush' => flush(),
    };
}
