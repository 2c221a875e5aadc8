<?php

// The application of the upgrade test. Each request runs one action and responds with JSON.

$config = new Cfgstore\Client();
$key = $_GET['key'];
$actions = [
    'put' => function () use ($config, $key) {
        $config->put($key, 1);
        return $config->get($key, 'absent');
    },
    'all' => fn () => (object) $config->all($key),
    'alive' => function () use ($config) {
        // The first release learns of its agent only through a read.
        $config->has('any');
        return $config->status()->agentAlive;
    },
    'lock' => function () use ($config, $key) {
        $lock = $config->lock($key, ttl: 60, wait: 60);
        $config->put("$key/gone", 1);
        $config->transaction()->ifHeld($lock)->put($key, 1)->delete("$key/gone")->commit();
        $lock->release();
        return $config->get($key);
    },
    'recipes' => function () use ($config, $key) {
        $config->readLock($key, ttl: 60, wait: 60)->release();
        $config->writeLock($key, ttl: 60, wait: 60)->release();
        $config->semaphore($key, 2, ttl: 60, wait: 60)->release();
        $config->doubleBarrier($key, 1, ttl: 60)->leave();
        $config->putJob($key, 1);
        $job = $config->takeJob($key, ttl: 60, wait: 60);
        $job->complete();
        return $job->value() - $config->countJobs($key);
    },
];
try {
    echo json_encode(['result' => $actions[$_GET['action']]()]);
} catch (Cfgstore\Exception\ExceptionInterface $exception) {
    echo json_encode(['error' => $exception::class . ': ' . $exception->getMessage()]);
}
