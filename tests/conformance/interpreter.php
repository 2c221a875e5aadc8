<?php

// Runs the commands of the conformance table with the PHP extension. README.md describes the protocol.

$state = (object) ['client' => null, 'changes' => null, 'locks' => [], 'recipes' => []];
$json = fn ($text) => json_decode($text, flags: JSON_THROW_ON_ERROR);
$keep = fn ($name, $lock) => $lock !== null && $state->locks[$name] = $lock;

$operations = [
    'open' => function ($address, $prefix, $timeout, $maxStaleness) use ($state) {
        ini_set('cfgstore.timeout', $timeout);
        ini_set('cfgstore.stale_after', $maxStaleness);
        ini_set('cfgstore.on_stale', 'throw');
        $state->client = new Cfgstore\Client($prefix, $address);
    },
    'get' => fn ($key) => $state->client->get($key),
    'get_bytes' => fn ($key) => bin2hex($state->client->getBytes($key)),
    'has' => fn ($key) => $state->client->has($key),
    'all' => fn ($prefix) => (object) $state->client->all($prefix),
    'revision_of' => fn ($key) => $state->client->entry($key)->revision,
    'put' => fn ($key, $value, $ifRevision = null) => $state->client->put($key, $json($value), $ifRevision),
    'put_bytes' => fn ($key, $value) => $state->client->putBytes($key, hex2bin($value)),
    'delete' => fn ($key, $ifRevision = null) => $state->client->delete($key, $ifRevision),
    'move' => fn ($key, $revision, $target, $value) =>
        $state->client->transaction()->ifRevision($key, $revision)->delete($key)->put($target, $json($value))->commit(),
    'put_if_held' => fn ($name, $key, $value) =>
        $state->client->transaction()->ifHeld($state->locks[$name])->put($key, $json($value))->commit(),
    'pin' => fn () => $state->client->pin(),
    'unpin' => fn () => $state->client->unpin(),
    'refresh' => fn () => $state->client->refresh(),
    'agent_alive' => fn () => $state->client->status()->agentAlive,
    'watch' => function ($prefix, $fromRevision) use ($state) {
        $state->changes = $state->client->subscribe($prefix, $fromRevision);
    },
    'next_change' => function ($wait) use ($state) {
        $change = $state->changes->next($wait);
        return $change ? [$change->key, $change->type->value === 'put' ? $change->value : 'deleted'] : null;
    },
    'lock' => fn ($name, $ttl, $wait) => $keep($name, $state->client->lock($name, $ttl, $wait)),
    'read_lock' => fn ($name, $ttl, $wait) => $keep($name, $state->client->readLock($name, $ttl, $wait)),
    'write_lock' => fn ($name, $ttl, $wait) => $keep($name, $state->client->writeLock($name, $ttl, $wait)),
    'semaphore' => fn ($name, $ttl, $wait, $permits = 1) =>
        $keep($name, $state->client->semaphore($name, $permits, $ttl, $wait)),
    'lead' => function ($name, $ttl, $wait, $identity = '') use ($state, $keep) {
        // A failure ends the candidacy.
        $latch = $state->recipes[$name] ?? $state->client->leaderLatch($name, $identity, $ttl);
        unset($state->recipes[$name]);
        $leadership = $latch->awaitLeadership($wait);
        $state->recipes[$name] = $latch;
        return $keep($name, $leadership);
    },
    'leader' => fn ($name) => $state->client->leader($name),
    'enter' => fn ($name, $ttl, $wait, $parties) =>
        $keep($name, ($state->recipes[$name] = $state->client->doubleBarrier($name, $parties, $ttl, $wait))->lock),
    'leave' => fn ($name, $wait) => $state->recipes[$name]->leave($wait),
    'put_job' => fn ($name, $value) => $state->client->putJob($name, $json($value)),
    'count_jobs' => fn ($name) => $state->client->countJobs($name),
    'take_job' => fn ($name, $ttl, $wait) =>
        $keep($name, ($state->recipes[$name] = $state->client->takeJob($name, $ttl, $wait))?->lock),
    'job' => fn ($name) => [$state->recipes[$name]->value(), $state->recipes[$name]->attempts],
    'complete' => fn ($name) => $state->recipes[$name]->complete(),
    'held' => fn ($name) => $state->locks[$name]->isHeld(),
    'token' => fn ($name) => $state->locks[$name]->token,
    'release' => function ($name) use ($state) {
        $lock = $state->locks[$name];
        unset($state->locks[$name], $state->recipes[$name]);
        $lock->release();
    },
];

// The exceptions whose names differ from those of their kinds.
$kinds = [
    'KeyNotFound' => 'NotFound',
    'AccessDenied' => 'Denied',
    'Authentication' => 'Unauthenticated',
    'Schema' => 'SchemaViolation',
];

while (($line = fgets(STDIN)) !== false) {
    $arguments = explode("\t", rtrim($line, "\n"));
    try {
        $result = $operations[array_shift($arguments)](...$arguments);
        echo "ok\t" . json_encode($result, JSON_PRESERVE_ZERO_FRACTION | JSON_THROW_ON_ERROR) . "\n";
    } catch (Cfgstore\Exception\ExceptionInterface $error) {
        $kind = preg_replace('/^.*\\\\|Exception$/', '', $error::class);
        $flag = $error->mayHaveHappened() ? 'maybe-committed' : ($error->isRetryable() ? 'retryable' : 'final');
        echo "error\t" . ($kinds[$kind] ?? $kind) . "\t$flag\t" . strtr($error->getMessage(), "\n", ' ') . "\n";
    }
}
