<?php

// Makes the call that the query names, and prints its exception, its message, and whether it waited for the timeout.
$client = new Cfgstore\Client();
$began = hrtime(true);
$outcome = ['', ''];
try {
    match ($_GET['call']) {
        'get' => $client->get('/a'),
        'put' => $client->put('/b', 1),
        'ttl' => $client->put('/b', 1, ttl: 60),
        'lock' => $client->lock(uniqid())->release(),
        'semaphore' => $client->semaphore(uniqid(), 2),
        'sync' => $client->sync(),
        'wait' => $client->lock(uniqid(), wait: 0.1),
    };
} catch (Cfgstore\Exception\ExceptionInterface $error) {
    $outcome = [(new ReflectionClass($error))->getShortName(), $error->getMessage()];
}
echo json_encode([...$outcome, (hrtime(true) - $began) / 1e9 > ini_get('cfgstore.timeout') / 8]);
