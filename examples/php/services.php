<?php

// Service discovery. One program registers an instance, and any other on any host finds it.

$config = new Cfgstore\Client();
$services = $config->services();

$id = $services->register('payment', port: 8080, tags: ['v2'], check: ['ttl' => 30]);
$services->heartbeat($id);                              // repeat it within 30 s; or let the agent check 'http'
echo $services->pending() ?? 'published', "\n";         // during an outage, the agent publishes it later

$instance = $services->pick('payment') ?? throw new RuntimeException('no instance of payment is healthy');
echo "http://{$instance['address']}:{$instance['port']}/\n";

$services->maintain($id, 'deploying');
echo count($services->find('payment', tags: ['v2'])), ' of ', count($services->local()), " in service\n";
$services->maintain($id, null);

foreach ($services->watch('payment', timeout: 0.1) as $revision => $instances) {
    echo "revision $revision: ", implode(', ', array_column($instances, 'host')), "\n";
}
$services->deregister($id);
