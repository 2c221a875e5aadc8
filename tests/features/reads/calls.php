<?php

// Times one kind of call to cfgstore, or to Redis if $REDIS names its socket, and prints the nanoseconds of each.
// usage: calls.php put KEYS COUNT | lock | refused | race | watch | watchValue | watchers COUNT | load <JSON

function connect(): object
{
    if (!getenv('REDIS')) {
        $client = new Cfgstore\Client();
        $client->lock('/warm/' . getmypid(), wait: 50)->release();
        return $client;
    }
    $redis = new Redis();
    $redis->connect(getenv('REDIS'));
    return $redis;
}

function timed(callable $call): int
{
    $begin = hrtime(true);
    $call();
    return hrtime(true) - $begin;
}

function try_lock(Cfgstore\Client $client): ?Cfgstore\Lock
{
    try {
        return $client->lock('/lock');
    } catch (Cfgstore\Exception\LockBusyException) {
        return null;
    }
}

/** Runs a function in a new process, and returns a stream to it. */
function child(callable $body)
{
    [$ours, $theirs] = stream_socket_pair(STREAM_PF_UNIX, STREAM_SOCK_STREAM, 0);
    if (!pcntl_fork()) {
        $body(connect(), $theirs);
        exit;
    }
    return $ours;
}

[$job, $client, $times] = [$argv[1], connect(), []];
$redis = $client instanceof Cfgstore\Client ? null : $client;
$put = $redis ? $redis->set(...) : $client->put(...);
if ($job === 'load') {
    foreach (array_chunk(json_decode(stream_get_contents(STDIN), true), (int) $argv[2], true) as $values) {
        $batch = $redis ? $redis->multi() : $client->transaction();
        foreach ($values as $key => $value) {
            $redis ? $batch->set($key, json_encode($value)) : $batch->put($key, $value);
        }
        $redis ? $batch->exec() : $batch->commit();
    }
} elseif ($job === 'put') {
    for ($n = 0; $n < $argv[3]; $n++) {
        [$key, $value] = [sprintf('/k/%06d', mt_rand(0, $argv[2] - 1)), str_pad("$n", 98, 'x')];
        $times[] = timed(fn () => $put($key, $value));
    }
} elseif ($job === 'lock') {
    $release = $redis?->script('load', 'if redis.call("get", KEYS[1]) == ARGV[1] then redis.call("del", KEYS[1]) end');
    for ($n = 0; $n < 200; $n++) {
        $times[] = timed(fn () => $redis
            ? [$redis->set('/lock', 'me', ['nx', 'px' => 10000]), $redis->evalSha($release, ['/lock', 'me'], 1)]
            : $client->lock('/lock')->release());
    }
} elseif ($job === 'refused') {
    $held = $client->lock('/lock');
    for ($n = 0; $n < $argv[2]; $n++) {
        $times[] = timed(fn () => try_lock($client) && exit(1));
    }
} elseif ($job === 'race') {
    $racers = array_map(fn () => child(function ($client, $parent) {
        fwrite($parent, "ready\n");
        fgets($parent);
        $took = timed(function () use ($client, &$lock) {
            $lock = try_lock($client);
        });
        usleep($lock ? 400_000 : 100_000);
        fwrite($parent, ($lock?->release() ?? $lock) ? "0\n" : "$took\n");
    }), range(1, 8));
    array_map(fgets(...), $racers);
    array_map(fn ($racer) => fwrite($racer, "go\n"), $racers);
    $times = array_values(array_filter(array_map(fn ($racer) => (int) fgets($racer), $racers)));
} elseif ($job === 'watchers') {
    // Keeps watching, each watch with its own connection, until the benchmark ends the process.
    $watches = array_map(fn ($n) => $client->watchValue("/k/idle.$n", null), range(1, (int) $argv[2]));
    $waits = count($watches) === 1 ? 3600 : 0;
    for ($round = 0; true; $round++, usleep($round < 10 ? 10_000 : 1_000_000)) {
        echo $round === 10 ? "ready\n" : '';
        array_map(fn ($watch) => $watch->poll($round < 10 ? 0 : $waits), $watches);
    }
} elseif ($job === 'watch' || $job === 'watchValue') {
    $redis || $put('/watched', -1);
    $watcher = child(function ($client, $parent) use ($redis, $job) {
        $report = fn ($sent) => $sent ? fwrite($parent, hrtime(true) - $sent . "\n") : pcntl_exec('/bin/true');
        $changes = $redis ? [] : $client->$job('/watched');
        $job === 'watchValue' && $changes->poll();
        fwrite($parent, "ready\n");
        $redis && $client->subscribe(['/watched'], fn ($_, $channel, $sent) => $report((int) $sent));
        foreach ($changes as $change) {
            $report($job === 'watch' ? $change->value : $change);
        }
    });
    $send = fn (int $value) => $redis
        ? $redis->pipeline()->set('/watched', $value)->publish('/watched', "$value")->exec()
        : $put('/watched', $value);
    for (fgets($watcher), usleep(50_000); count($times) < 60; usleep(4000)) {
        $send(hrtime(true));
        $times[] = (int) fgets($watcher);
    }
    $send(0);
}
while (pcntl_wait($status) > 0) {
    continue;
}
echo json_encode($times);
