<?php

// Releases one change by hand, and withdraws another. Under php-fpm, each request would be a unit of work, and without
// `manual` the judge would advance the release by itself.

$config = new Cfgstore\Client(prefix: '/example/releases/');
$config->put('database', ['host' => 'db1']);

$runJobs = static function () use ($config): void {
    $hosts = [];
    for ($job = 0; $job < 100; $job++) {
        $config->beginRequest();
        // A cache with this name keeps the values of the two groups apart.
        $hosts[] = $config->get('database.host') . ' (cache ' . $config->cacheKey() . ')';
        $config->endRequest();
    }
    echo json_encode(array_count_values($hosts)), "\n";
};

$id = $config->transaction()->put('database', ['host' => 'db2'])->propose('Move to db2');
$change = $config->changeSet($id);
$change = $change->release(steps: ['10%', '100%'], manual: true);
$runJobs();
$change = $change->advance();
$runJobs();
echo $change->advance()->state->value, ': ', $config->get('database.host'), "\n";

$id = $config->transaction()->put('database', ['host' => 'db3'])->propose('Move to db3');
$change = $config->changeSet($id)->release(steps: ['50%'], wait: 600.0);
echo $change->pause()->release->paused ? "paused\n" : "running\n";
echo $change->resume()->release->reason, "\n";
echo $change->withdraw('db3 is not ready')->state->value, ': ', $config->get('database.host'), "\n";
