<?php
// See mod.rs.
[, $address, $key] = $argv;
$names = ['user', 'password', 'passwordFile', 'caFile', 'certFile', 'keyFile', 'serverName'];
$config = new Cfgstore\Client(null, $address, 60, ...array_filter(array_combine($names, array_slice($argv, 3))));
try {
    $revision = $config->put($key, 1);
    $change = $config->subscribe($key, $revision)->next(60);
    $config->lock($key, ttl: 60)->release();
    echo $config->get($key) === 1 && $change->key === $key ? 'done' : 'wrong result';
} catch (Cfgstore\Exception\ExceptionInterface $error) {
    echo $error;
}
var_dump($config, $config->status());
