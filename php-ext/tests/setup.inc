<?php
// Shared test helpers. Tests use one store, each under its own prefix. Tests that disrupt a store start their own.

error_reporting(E_ALL);

/** Returns a client for this test's prefix, after deleting all keys under it. */
function client(): Cfgstore\Client
{
    $client = new Cfgstore\Client(prefix: test_prefix());
    foreach (array_keys($client->all()) as $key) {
        $client->delete((string) $key);
    }
    return $client;
}

function test_prefix(): string
{
    return '/' . basename($_SERVER['SCRIPT_FILENAME'] ?? __FILE__, '.php') . '/';
}

/** Returns the command that runs PHP with the extension and the given settings. */
function php_command(string $file, array $settings = [], bool $cgi = false, array $options = []): array
{
    // valgrind reports reads of uninitialised memory in PCRE's JIT code.
    $settings += ['pcre.jit' => 0, 'extension' => getenv('CFGSTORE_SO'), 'cfgstore.cfgstored' => getenv('CFGSTORED'), 'cfgstore.timeout' => '20',
        'cfgstore.data_dir' => ini_get('cfgstore.data_dir')];
    if (PHP_VERSION_ID >= 80500) {
        unset($settings['zend_extension']); // opcache is built in
        $settings += ['fatal_error_backtraces' => 0];
    }
    $command = [getenv($cgi ? 'TEST_PHP_CGI_EXECUTABLE' : 'TEST_PHP_EXECUTABLE'), '-n', ...$options];
    foreach ($settings as $name => $value) {
        array_push($command, '-d', "$name=$value");
    }
    if (file_exists(ini_get('extension_dir') . '/posix.so')) {
        array_push($command, '-d', 'extension=posix');
    }
    return [...$command, $file];
}

/** Runs code in another PHP process and returns what it prints, errors included. */
function php(string $code, array $settings = [], bool $cgi = false, array $options = []): string
{
    $process = php_start($code, $settings, $cgi, $options);
    $output = stream_get_contents($process->output);
    proc_close($process->handle);
    return $output;
}

/**
 * Starts code in another PHP process: ->output is its stdout and stderr, ->input its stdin. With $http, php-cgi
 * serves a request.
 */
function php_start(string $code, array $settings = [], bool $cgi = false, array $options = [], bool $http = false): object
{
    $file = tempnam(getenv('CFGSTORE_TEST_DIR'), 'code');
    file_put_contents($file, "<?php error_reporting(E_ALL);\n$code");
    chmod($file, 0644);
    $pipes = [];
    $command = php_command($file, $settings + ['html_errors' => 0, 'display_errors' => 1], $cgi, $options);
    $environment = array_diff_key(getenv(), array_flip(['REDIRECT_STATUS', 'SCRIPT_FILENAME', 'PATH_TRANSLATED', 'REQUEST_METHOD',
        'QUERY_STRING', 'SERVER_SOFTWARE', 'SERVER_NAME', 'GATEWAY_INTERFACE', 'CONTENT_TYPE', 'CONTENT_LENGTH']));
    $environment += $http ? ['REQUEST_METHOD' => 'GET', 'SCRIPT_FILENAME' => $file, 'REDIRECT_STATUS' => '200'] : [];
    $handle = proc_open($command, [['pipe', 'r'], ['pipe', 'w'], ['redirect', 1]], $pipes, null, $environment);
    return (object) ['handle' => $handle, 'input' => $pipes[0], 'output' => $pipes[1]];
}

/** Polls until the condition returns a truthy value, and returns it. Throws on timeout. */
function await(string $what, callable $condition, float $seconds = 60.0)
{
    $end = microtime(true) + $seconds;
    while (!($result = $condition())) {
        if (microtime(true) > $end) {
            throw new Exception("timed out waiting for $what");
        }
        usleep(5000);
    }
    return $result;
}

/** Returns monotonic seconds. */
function now(): float
{
    return hrtime(true) / 1e9;
}

/** Returns the exception that a call throws, as "Class: message". */
function failure(callable $call): string
{
    try {
        return 'no failure: ' . var_export($call(), true);
    } catch (Throwable $e) {
        return preg_replace('/^Cfgstore.Exception./', '', get_class($e)) . ': ' . $e->getMessage();
    }
}

function check(string $what, bool $holds): void
{
    echo $holds ? 'ok' : 'NOT OK', " - $what\n";
}

/** Writes whole keys in one revision as etcd's clients do, for which a dot means nothing. Null deletes a key. */
function write_keys(Cfgstore\Client $client, array $values): bool
{
    foreach ($values as $key => $value) {
        $key = base64_encode($key);
        $writes[] = $value === null
            ? ['request_delete_range' => ['key' => $key]]
            : ['request_put' => ['key' => $key, 'value' => base64_encode(json_encode($value))]];
    }
    $client->call('kv/txn', ['success' => $writes]);
    return $client->sync() > 0;
}

/** Starts etcd on free ports, or on those of $previous. ->url is its client URL and ->process its handle. */
function start_etcd(string $directory, ?object $previous = null): object
{
    [$client, $peer] = $previous->urls ?? array_map(function () {
        $socket = stream_socket_server('tcp://127.0.0.1:0');
        return 'http://' . stream_socket_get_name($socket, false);
    }, [1, 2]);
    $command = ['etcd', '--name', 'm', '--log-level', 'error', '--data-dir', $directory, '--listen-client-urls', $client, '--advertise-client-urls', $client,
        '--listen-peer-urls', $peer, '--initial-advertise-peer-urls', $peer, '--initial-cluster', "m=$peer"];
    $null = ['file', '/dev/null', 'w'];
    $process = proc_open($command, [['file', '/dev/null', 'r'], $null, $null], $pipes);
    register_shutdown_function(fn () => is_resource($process) && proc_terminate($process, 9));
    $port = parse_url($client, PHP_URL_PORT);
    await('etcd', fn () => @fsockopen('127.0.0.1', $port) !== false);
    return (object) ['url' => $client, 'urls' => [$client, $peer], 'process' => $process];
}

/** Returns the id of the process that serves a data directory. */
function agent_pid(string $data_dir): int
{
    return (int) preg_replace('/\D/', '', (string) @file_get_contents("$data_dir/lock"));
}

/** Runs cfgctl on the test's store and returns what it prints. */
function cfgctl(string ...$arguments): string
{
    $directory = ini_get('cfgstore.data_dir') ?: getenv('CFGSTORE_DATA_DIR');
    $command = [dirname(getenv('CFGSTORED')) . '/cfgctl', '--timeout', '60', '--data-dir', $directory, ...$arguments];
    return (string) shell_exec(implode(' ', array_map(escapeshellarg(...), $command)));
}

/** Takes a lock away, as an operator does. Its holder may not have noticed that yet. */
function revoke(Cfgstore\Lock $lock): void
{
    cfgctl('lease', 'revoke', basename($lock->key));
}

/** Returns the class of the exception that a call throws, or "done". */
function outcome(callable $call): string
{
    return str_replace('no failure', 'done', strstr(failure($call), ':', true));
}

/** Returns the counter `cfgstore_php_NAME_total` of a pool. */
function pool_counter(string $pool, string $name): int
{
    return preg_match("/^cfgstore_php_{$name}_total{pool=\"$pool\"} (\d+)/m", cfgctl('metrics'), $found) ? (int) $found[1] : 0;
}
