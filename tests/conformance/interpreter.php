<?php

// Runs the commands of the conformance table with the PHP extension, or with the package's fake if the argument is
// "fake". README.md describes the protocol.

$isFake = ($argv[1] ?? '') === 'fake';
if ($isFake) {
    require __DIR__ . '/../../bindings/php/autoload.php';
}

$state = (object) ['client' => null, 'watches' => [], 'values' => [], 'locks' => [], 'recipes' => [], 'views' => []];
$json = fn ($text) => json_decode($text, flags: JSON_THROW_ON_ERROR);
$keep = fn ($name, $lock) => $lock !== null && $state->locks[$name] = $lock;
$brief = fn ($instances) => array_map(fn ($instance) => "{$instance['port']} {$instance['status']}", $instances);
$lookup = fn ($name, $tag = '', $flag = '', $datacenter = '') =>
    ['name' => $state->prefix . $name, 'tags' => array_filter([$tag]), 'datacenter' => $datacenter]
    + ($flag === '' ? [] : [$flag => true]);

$operations = [
    'open' => function ($address, $prefix, $timeout, $maxStaleness) use ($state, $isFake) {
        ini_set('cfgstore.timeout', $timeout);
        ini_set('cfgstore.stale_after', $maxStaleness);
        ini_set('cfgstore.on_stale', 'throw');
        $state->class = $isFake ? Cfgstore\Fake\FakeClient::class : Cfgstore\Client::class;
        $state->store = $isFake ? ['store' => new Cfgstore\Fake\Store($address)] : ['endpoints' => $address];
        $state->client = new $state->class(...$state->store, prefix: $state->prefix = $prefix);
    },
    'layers' => function ($merge, ...$names) use ($state) {
        $layers = array_map(fn ($name) => $state->prefix . $name, $names);
        $state->client = new $state->class(...$state->store, layers: $layers, merge: $merge === 'true');
    },
    'open_prefix' => function ($prefix) use ($state) {
        $state->client = new $state->class(...$state->store, prefix: $prefix);
    },
    'stored_forms' => function () use ($state) {
        $state->client = new $state->class(...$state->store, prefix: $state->prefix, keyring: '');
    },
    'releases' => fn ($mode) => ini_set('cfgstore.release', $mode),
    'get_path' => fn ($name) => $state->client->get($name),
    'get_int' => fn ($name, ...$default) => $state->client->getInt($name, ...array_map($json, $default)),
    'get_text' => fn ($key) => $state->client->getBytes($key),
    'tree' => fn ($prefix) => (object) $state->client->tree($prefix),
    'tree_text' => fn ($prefix) => json_encode((object) $state->client->tree($prefix), JSON_FORCE_OBJECT),
    'put_text' => fn ($key, $text) => $state->client->putBytes($key, $text),
    'put_comment' => fn ($key, $value, $comment) => $state->client->put($key, $json($value), comment: $comment),
    'put_ttl' => fn ($key, $value, $ttl, $ifRevision = null) =>
        $state->client->put($key, $json($value), $ifRevision, ttl: $ttl),
    'put_two_ttl' => fn ($first, $second, $ttl) =>
        $state->client->transaction()->put($first, 1, $ttl)->put($second, 2, $ttl)->commit(),
    'expire' => fn ($key, $ttl, $ifRevision = null) => $state->client->expire($key, $ttl, $ifRevision),
    'ttl' => fn ($key) => $state->client->ttl($key),
    'set' => fn ($name, $value, $ifRevision = null) => $state->client->set($name, $json($value), $ifRevision),
    'remove' => fn ($name, $ifRevision = null) => $state->client->remove($name, $ifRevision),
    'history' => fn ($key) => array_map(fn ($entry) => [$entry->value, $entry->comment], $state->client->history($key)),
    'rollback' => fn ($key, $revision, $comment) => $state->client->rollback($key, $revision, $comment),
    'call' => fn ($method, $request = 'null') => $state->client->call($method, (array) $json($request)),
    'flag' => fn ($name, $default, $context = 'null') =>
        array_slice((array) $state->client->flagDetails($name, $json($default), json_decode($context, true)), 0, 4),
    'is_on' => fn ($name, $context = 'null') => $state->client->flag($name, context: json_decode($context, true)),
    'flag_or' => fn ($name, $default) => $state->client->flag($name, $json($default)),
    'subject' => fn ($subject) => $state->client->setSubject($subject),
    'begin' => fn () => $state->client->beginRequest(),
    'end' => fn () => $state->client->endRequest(),
    'fail' => fn () => $state->client->endRequest(failed: true),
    'view' => function ($name) use ($state) {
        $state->views[$name] = $state->client->view();
    },
    'view_get' => fn ($name, $path) => $state->views[$name]->get($path),
    'get' => fn ($key) => $state->client->get($key),
    'get_bytes' => fn ($key) => bin2hex($state->client->getBytes($key)),
    'has' => fn ($key) => $state->client->has($key),
    'all' => fn ($prefix) => (object) $state->client->all($prefix),
    'revision_of' => fn ($key) => $state->client->entry($key)->revision,
    'entry' => fn ($key) => [($entry = $state->client->entry($key))->value, $entry->revision],
    'put' => fn ($key, $value, $ifRevision = null) => $state->client->put($key, $json($value), $ifRevision),
    'put_bytes' => fn ($key, $value) => $state->client->putBytes($key, hex2bin($value)),
    'delete' => fn ($key, $ifRevision = null) => $state->client->delete($key, $ifRevision),
    'move' => fn ($key, $revision, $target, $value) =>
        $state->client->transaction()->ifRevision($key, $revision)->delete($key)->put($target, $json($value))->commit(),
    'txn' => function (...$steps) use ($state, $json) {
        $transaction = $state->client->transaction();
        foreach ($steps as $step) {
            [$verb, $name, $argument] = explode(' ', $step, 3) + [2 => ''];
            match ($verb) {
                'if_revision' => $transaction->ifRevision($name, (int) $argument),
                'if_exists' => $transaction->ifExists($name),
                'if_absent' => $transaction->ifAbsent($name),
                'put' => $transaction->put($name, $json($argument)),
                'delete' => $transaction->delete($name),
            };
        }
        return $transaction->commit();
    },
    'put_if_held' => fn ($name, $key, $value) =>
        $state->client->transaction()->ifHeld($state->locks[$name])->put($key, $json($value))->commit(),
    'pin' => fn () => $state->client->pin(),
    'unpin' => fn () => $state->client->unpin(),
    'refresh' => fn () => $state->client->refresh(),
    'agent_alive' => fn () => $state->client->status()->agentAlive,
    'watch' => function ($prefix, $fromRevision = null) use ($state) {
        $state->changes = $state->watches[$prefix] = $state->client->subscribe($prefix, $fromRevision);
    },
    'close_watch' => function ($prefix) use ($state) {
        unset($state->changes, $state->watches[$prefix]);
    },
    'next_change' => function ($wait, $prefix = null) use ($state) {
        $change = ($prefix === null ? $state->changes : $state->watches[$prefix])->next($wait);
        return $change ? [$change->key, $change->type->value === 'put' ? $change->value : 'deleted'] : null;
    },
    'watch_value' => function ($name, ...$default) use ($state, $json) {
        $state->values[$name] = $state->client->watchValue($name, ...array_map($json, $default));
        $state->lastWatched = $name;
    },
    'next_value' => function ($wait, $name = null) use ($state) {
        $watch = $state->values[$name ??= $state->lastWatched];
        if (!$watch->poll($wait)) {
            return null;
        }
        return [str_ends_with($name, '/') ? (object) $watch->value() : $watch->value()];
    },
    'close_value' => fn () => $state->values[$state->lastWatched]->close(),
    'lock' => fn ($name, $ttl, $wait) => $keep($name, $state->client->lock($name, $ttl, $wait)),
    'many_locks' => function ($count) use ($state, $keep) {
        foreach (range(1, $count) as $number) {
            $keep("many$number", $state->client->lock("many$number", 3600));
        }
    },
    'drop' => function ($name) use ($state) {
        unset($state->locks[$name], $state->recipes[$name]);
    },
    'block' => fn ($name, $ttl, $wait) => $state->client->withLock($name, function () {
        echo "ok\tnull\n";
        serve();
        return 'done';
    }, $ttl, $wait),
    'read_lock' => fn ($name, $ttl, $wait) => $keep($name, $state->client->readLock($name, $ttl, $wait)),
    'write_lock' => fn ($name, $ttl, $wait) => $keep($name, $state->client->writeLock($name, $ttl, $wait)),
    'try_read' => function ($name) use ($state) {
        try {
            $state->client->readLock($name, 60)->release();
            return true;
        } catch (Cfgstore\Exception\LockBusyException) {
            return false;
        }
    },
    'upgrade' => fn ($name, $wait) => $state->locks[$name]->upgrade($wait),
    'downgrade' => fn ($name) => $state->locks[$name]->downgrade(),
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
    'share' => function ($name, $ttl, $parts, $standbys) use ($state) {
        $state->recipes[$name] = $state->client->share($name, $parts, $standbys, $ttl);
    },
    'rebalance' => fn ($name, $wait) => [
        count($state->parts = $state->recipes[$name]->rebalance($wait)),
        count($state->recipes[$name]->standbyParts()),
    ],
    'part' => fn ($name) => $keep($name, reset($state->parts)),
    'close' => fn ($name) => $state->recipes[$name]->close(),
    'register' => function ($name, $id, $fields) use ($state) {
        $arguments = ['id' => $state->prefix . $id] + json_decode($fields, true);
        $services = $state->client->services();
        $services->register($state->prefix . $name, ...$arguments);
        return $services->pending() !== null;
    },
    'deregister' => fn ($id) => $state->client->services()->deregister($state->prefix . $id),
    'heartbeat' => fn ($id, $status) => $state->client->services()->heartbeat($state->prefix . $id, $status),
    'maintain' => fn ($id, $reason = null) => $state->client->services()->maintain($state->prefix . $id, $reason),
    'find' => fn (...$query) => $brief($state->client->services()->find(...$lookup(...$query))),
    'pick' => fn (...$query) => $brief(array_filter([$state->client->services()->pick(...$lookup(...$query))])),
    'watch_service' => function ($name, $wait) use ($state) {
        $state->lists = $state->client->services()->watch($state->prefix . $name, timeout: $wait);
    },
    'next_list' => function () use ($state, $brief) {
        $state->lists->rewind();
        return $state->lists->valid() ? $brief($state->lists->current()) : null;
    },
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

function serve(): void
{
    global $operations, $kinds;
    while (($line = fgets(STDIN)) !== false && $line !== "end_block\n") {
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
}

serve();
