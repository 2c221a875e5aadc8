<?php
// Sends changes to a webhook. Copy webhook/receiver.php to your site: it checks the signature and processes each
// message once. This example starts its own store as the sender, and PHP's built-in web server as the receiver.
declare(strict_types=1);

use Cfgstore\Client;

require __DIR__ . '/webhook/verify.php';

// Test vector: printf '1795698000.{"a":1}' | openssl dgst -sha256 -hmac s3cret
$known = 't=1795698000,v1=62b30f4b734604650694f65155ffcba5e8313e91d49fb0c59ed06ffb5033faae';
$results = [
    verify('s3cret', $known, '{"a":1}', 1795698060),
    verify('s3cret', $known, '{"a":2}', 1795698060),       // modified body
    verify('other', $known, '{"a":1}', 1795698060),        // wrong secret
    verify('s3cret', $known, '{"a":1}', 1795698000 + 301), // replayed later
    verify('s3cret', '', '{"a":1}', 1795698060),
];
$results === [true, false, false, false, false] || throw new LogicException('verify() returned a wrong result');

/** Waits up to 30 seconds for a condition. */
function until(callable $condition, string $what): void
{
    for ($end = microtime(true) + 30; !$condition();) {
        microtime(true) < $end || throw new RuntimeException("$what did not happen within 30 s");
        usleep(20_000);
    }
}

// Find a free port, and create a temporary directory with the secret file for the member.
$socket = stream_socket_server('tcp://127.0.0.1:0');
$address = stream_socket_get_name($socket, false);
fclose($socket);
$directory = sys_get_temp_dir() . '/webhook-' . getmypid();
mkdir("$directory/seen", recursive: true);
mkdir("$directory/secrets");
file_put_contents("$directory/secrets/hook", 's3cret');

$start = fn (array $command, array $environment = []) => proc_open(
    $command,
    [1 => ['file', "$directory/log", 'a'], 2 => ['file', "$directory/log", 'a']],
    $pipes,
    null,
    $environment + getenv(),
);
$store = $start(['cfgstored', '--data-dir', "$directory/store", '--notify-secrets-dir', "$directory/secrets"]);
$receiver = $start(
    [PHP_BINARY, '-n', '-S', $address, __DIR__ . '/webhook/receiver.php'],
    ['CFGSTORE_SECRET_HOOK' => 's3cret', 'WEBHOOK_DIR' => "$directory/seen"],
);
try {
    $endpoint = "unix://$directory/store/cfgstore.sock";
    until(fn () => file_exists("$directory/store/cfgstore.sock"), 'the start of the store');
    until(fn () => @fsockopen("tcp://$address") !== false, 'the start of the receiver');

    $set = ['cfgctl', '--endpoints', $endpoint, 'notify', 'set', 'site', '--webhook', "http://$address/",
        '--secret', 'file:hook', '--prefix', 'app/', '--values'];
    proc_close($start($set)) === 0 || throw new RuntimeException(file_get_contents("$directory/log"));

    $revision = (new Client(endpoints: [$endpoint]))->put('app/theme', 'dark');
    $done = fn () => str_contains(file_get_contents("$directory/log"), "put app/theme at revision $revision");
    until($done, 'the notification');

    // A forged message is rejected, and a duplicate has no effect.
    $received = fn () => implode('', array_map(file_get_contents(...), glob("$directory/seen/*")));
    until(fn () => $received() !== '', 'the end of the work');
    $body = $received();
    $id = json_decode($body, true)['delivery'];
    $send = function (string $secret) use ($address, $body, $id): int {
        $time = time();
        $signature = "t=$time,v1=" . hash_hmac('sha256', "$time.$body", $secret);
        $headers = ['Content-Type: application/json', "Cfgstore-Delivery: $id", "Cfgstore-Signature: $signature"];
        $options = ['method' => 'POST', 'header' => $headers, 'content' => $body, 'ignore_errors' => true];
        file_get_contents("http://$address/", false, stream_context_create(['http' => $options]));
        return (int) explode(' ', $http_response_header[0])[1];
    };
    $send('guessed') === 403 || throw new LogicException('a wrong signature was accepted');
    $send('s3cret') === 204 || throw new LogicException('a duplicate was rejected');
    substr_count(file_get_contents("$directory/log"), 'put app/theme at') === 1
        || throw new LogicException('the message was not processed exactly once');
    echo "notified of revision $revision\n";
} finally {
    foreach ([$receiver, $store] as $process) {
        proc_terminate($process);
        proc_close($process);
    }
    exec('rm -rf ' . escapeshellarg($directory));
}
