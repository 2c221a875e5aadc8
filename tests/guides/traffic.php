<?php

// The application of second_host.py. It uses the default settings, including the timeout.

declare(strict_types=1);

use Cfgstore\Client;
use Cfgstore\Exception;

function write(Client $config, int $number): void
{
    $began = hrtime(true);
    $config->put("orders/{$number}", $number);
    printf('%.3f', (hrtime(true) - $began) / 1e9);
}

function hold(Client $config): void
{
    $lock = $config->lock('export');
    touch('/run/php/holding');
    while ($lock->isHeld() && !file_exists('/run/php/end')) {
        usleep(100_000);
    }
    echo $lock->isHeld() ? 'held' : 'lost';
}

function watch(Client $config): void
{
    $changes = $config->subscribe('orders/');
    touch('/run/php/watching');
    while (!file_exists('/run/php/end')) {
        $key = $changes->next(0.5)?->key;
        if ($key === 'orders/end') {
            return;
        }
        echo $key === null ? '' : basename($key) . ' ';
    }
}

function orders(Client $config): void
{
    for ($number = 0; $config->get("orders/{$number}", null) === $number; $number++) {
        echo "{$number} ";
    }
}

function refused(Client $config): void
{
    try {
        $config->lock('export');
    } catch (Exception\LockBusyException) {
        echo 'lock';
    }
    try {
        $config->put('typed', 'text');
    } catch (Exception\SchemaException) {
        echo ' schema';
    }
    try {
        $config->put('prices/tea', 1);
    } catch (Exception\ProtectedException) {
        echo ' protection';
    }
}

try {
    $config = new Client(prefix: '/shop/');
    match ($_GET['do']) {
        'read' => print $config->get('limit', 'none'),
        'write' => write($config, (int) $_GET['number']),
        'hold' => hold($config),
        'watch' => watch($config),
        'orders' => orders($config),
        'refused' => refused($config),
    };
} catch (Throwable $error) {
    echo $error::class, ': ', $error->getMessage();
}
