<?php

// Makes the same calls to cfgstore and to etcd in turns, and prints the median microseconds of each as JSON.
// usage: calls_beside_etcd.php ETCD_URL

const PREFIX = '/bench/';
const SETTINGS = 50;
const TURNS = 6;
const CALLS_PER_TURN = 50;

/** Returns the four calls, made with the extension. */
function cfgstore_calls(): array
{
    $client = new Cfgstore\Client(prefix: PREFIX, timeout: 30.0);
    $keys = array_map(fn ($number) => "settings/$number", range(1, SETTINGS));
    return [
        'get' => function () use ($client, $keys) {
            foreach ($keys as $key) {
                $client->get($key);
            }
        },
        'put' => $client->put(...),
        'watch' => function (string $key, callable $on_change) {
            $changes = (new Cfgstore\Client(prefix: PREFIX))->watch($key);
            foreach ($changes as $change) {
                $on_change();
            }
        },
        'lock' => fn () => $client->lock('job')->release(),
    ];
}

/** Returns the four calls at their cheapest: one range reads all settings, and all locks share a lease. */
function etcd_calls(string $url): array
{
    $connection = curl_init();
    curl_setopt_array($connection, [CURLOPT_RETURNTRANSFER => true, CURLOPT_PROXY => '']);
    $post = function (string $route, array $request) use ($connection, $url): array {
        curl_setopt($connection, CURLOPT_URL, "$url/v3/$route");
        curl_setopt($connection, CURLOPT_POSTFIELDS, json_encode($request));
        $response = curl_exec($connection);
        if (curl_getinfo($connection, CURLINFO_RESPONSE_CODE) !== 200) {
            throw new RuntimeException("etcd refused $route: $response");
        }
        return json_decode($response, true);
    };
    $name = fn (string $key) => base64_encode(PREFIX . $key);
    $lease = $post('lease/grant', ['TTL' => 3600])['ID'];

    return [
        'get' => function () use ($post, $name) {
            $range = ['key' => $name('settings/'), 'range_end' => $name('settings0'), 'serializable' => true];
            foreach ($post('kv/range', $range)['kvs'] as $record) {
                json_decode(base64_decode($record['value']), true);
            }
        },
        'put' => function (string $key, mixed $value) use ($post, $name) {
            $post('kv/put', ['key' => $name($key), 'value' => base64_encode(json_encode($value))]);
        },
        'watch' => function (string $key, callable $on_change) use ($url, $name) {
            $stream = curl_init("$url/v3/watch");
            curl_setopt($stream, CURLOPT_PROXY, '');
            curl_setopt($stream, CURLOPT_POSTFIELDS, json_encode(['create_request' => ['key' => $name($key)]]));
            curl_setopt($stream, CURLOPT_WRITEFUNCTION, function ($stream, string $chunk) use ($on_change) {
                if (str_contains($chunk, '"events"')) {
                    $on_change();
                }
                return strlen($chunk);
            });
            curl_exec($stream);
        },
        'lock' => function () use ($post, $name, $lease) {
            $held = $post('lock/lock', ['name' => $name('job'), 'lease' => $lease]);
            $post('lock/unlock', ['key' => $held['key']]);
        },
    ];
}

/** Starts a process that watches a key. Returns its id, and a stream with the time at which it sees each change. */
function start_watcher(callable $watch): array
{
    [$reading, $writing] = stream_socket_pair(STREAM_PF_UNIX, STREAM_SOCK_STREAM, 0);
    $process = pcntl_fork();
    if ($process === 0) {
        $watch('watched', fn () => fwrite($writing, hrtime(true) . "\n"));
        exit(1);
    }
    return [$process, $reading];
}

/** Writes the watched key until its watcher sees a change, and then discards the changes that it has reported. */
function await_watcher(array $calls): void
{
    $has_change = function () use ($calls): bool {
        $readable = [$calls['changes']];
        $none = null;
        return stream_select($readable, $none, $none, 1) > 0;
    };

    do {
        $calls['put']('watched', -hrtime(true));
    } while (!$has_change());
    while ($has_change()) {
        fgets($calls['changes']) ?: throw new RuntimeException('the watcher has ended');
    }
}

$setting = ['host' => 'db1.example.org', 'port' => 5432, 'options' => ['timeout' => 5, 'charset' => 'utf8mb4']];
$stores = ['cfgstore' => cfgstore_calls(), 'etcd' => etcd_calls($argv[1])];
$watchers = [];
foreach ($stores as $store => $calls) {
    $calls['put']('watched', -1);
    [$watchers[], $stores[$store]['changes']] = start_watcher($calls['watch']);
    foreach (range(1, SETTINGS) as $number) {
        $calls['put']("settings/$number", $setting);
    }
    await_watcher($stores[$store]);
}

// Each job returns the time at which it has ended.
$jobs = [
    'get ' . SETTINGS . ' keys' => function (array $calls) {
        $calls['get']();
        return hrtime(true);
    },
    'put' => function (array $calls, int $number) use ($setting) {
        $calls['put']('written', $setting + ['number' => $number]);
        return hrtime(true);
    },
    'put to watcher' => function (array $calls, int $number) {
        $calls['put']('watched', $number);
        return (int) fgets($calls['changes']) ?: throw new RuntimeException('the watcher has missed a change');
    },
    'lock and release' => function (array $calls) {
        $calls['lock']();
        return hrtime(true);
    },
];

$medians = [];
try {
    foreach ($jobs as $title => $job) {
        $times = [];
        for ($turn = 0; $turn < TURNS; $turn++) {
            foreach ($stores as $store => $calls) {
                for ($call = 0; $call < CALLS_PER_TURN; $call++) {
                    $began = hrtime(true);
                    $times[$store][] = $job($calls, $turn * CALLS_PER_TURN + $call) - $began;
                }
            }
        }
        foreach ($times as $store => $nanoseconds) {
            sort($nanoseconds);
            $medians[$title][$store] = $nanoseconds[intdiv(count($nanoseconds), 2)] / 1e3;
        }
    }
} finally {
    foreach ($watchers as $process) {
        posix_kill($process, SIGKILL);
    }
}
echo json_encode($medians);
