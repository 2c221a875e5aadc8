<?php
// Step 2: set, get, delete. When a write returns, it is durable and visible to this process.

$config = new Cfgstore\Client(prefix: '/config-manager/');
$config->put('database', ['host' => 'db1', 'port' => 5432]);
$config['theme'] = 'dark';                              // put() with array syntax

echo $config->get('database')['host'], ' ', $config->getInt('database.port'), ' ', $config->get('language', 'en'), "\n";

unset($config['theme']);
exit(isset($config['theme']) ? 1 : 0);
