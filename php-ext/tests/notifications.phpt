--TEST--
Notifications: managing rules, payloads and dead letters
--FILE--
<?php
require __DIR__ . '/setup.inc';
use Cfgstore\ChangeType;

/** Starts an HTTP server in another process, which prints the body of each request. */
function receiver(string $address): object
{
    $receiver = php_start('
        $server = stream_socket_server("tcp://' . $address . '");
        echo stream_socket_get_name($server, false), "\n";
        while ($connection = stream_socket_accept($server, 60)) {
            for ($length = 0; ($line = trim(fgets($connection))) !== "";) {
                sscanf(strtolower($line), "content-length: %d", $length);
            }
            $body = stream_get_contents($connection, $length);
            fwrite($connection, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n");
            fclose($connection);
            echo $body, "\n";
        }
    ');
    $receiver->address = trim(fgets($receiver->output));
    return $receiver;
}

$directory = getenv('CFGSTORE_TEST_DIR') . '/notifications';
$store = proc_open([getenv('CFGSTORED'), '--data-dir', $directory, '--notify-give-up-after', '0'], [1 => ['file', '/dev/null', 'w'], ['redirect', 1]], $pipes);
register_shutdown_function(fn () => proc_terminate($store, 9));
await('the store', fn () => file_exists("$directory/cfgstore.sock"));
$endpoint = "unix://$directory/cfgstore.sock";
$client = new Cfgstore\Client(prefix: '/n/', endpoints: $endpoint);
check('no rules at first', $client->notifications() === [] && $client->deadLetters() === []);

$receiver = receiver('127.0.0.1:0');
$url = "http://$receiver->address/";
$client->setNotification('site', ['webhook' => ['url' => "$url?token=hunter2"]], prefix: 'app/', kinds: [ChangeType::Put], values: true);
$mail = ['server' => 'smtps://mail.example.com', 'from' => 'a@example.com', 'to' => ['b@example.com', 'c@example.com'], 'user' => 'me', 'password' => 'file:smtp'];
$client->setNotification('mail', ['email' => $mail], 'other/');
(new Cfgstore\Client(prefix: '', endpoints: $endpoint))->setNotification('chat', ['slack' => ['url' => 'env:CFGSTORE_SECRET_CHAT']], kinds: [ChangeType::Delete, ChangeType::Put]);
[$chat, $mails, $site] = $client->notifications();
check('sorted by name', [$chat->name, $mails->name, $site->name] === ['chat', 'mail', 'site']);
check('targets', $chat->target === ['slack' => ['url' => 'env:CFGSTORE_SECRET_CHAT', 'channel' => '']] && $mails->target === ['email' => $mail]);
check('the query string is hidden', $site->target === ['webhook' => ['url' => "$url?…", 'secret' => '']]);
check('prefixes include the client prefix', [$chat->prefix, $mails->prefix, $site->prefix] === ['', '/n/other/', '/n/app/']);
check('kinds', [$chat->kinds, $mails->kinds, $site->kinds] === [[ChangeType::Put, ChangeType::Delete], [], [ChangeType::Put]]);
check('other properties', $site->values && !$mails->values && $site->deadLetters === 0 && $site->lastError === null);

// Only the webhook can be reached.
$client->removeNotification('chat');
$client->removeNotification('mail');
$client->put('other', 1);
$client->put('app/a', 'x');
$client->delete('app/a');
$revision = $client->put('app/a', 'y', comment: 'why');
$first = json_decode(fgets($receiver->output), true);
$second = json_decode(fgets($receiver->output), true);
check('puts below the prefix are delivered', $first['changes'][0]['key'] === '/n/app/a' && $first['changes'][0]['value'] === 'x');
check('in order', $second['revision'] === $revision && $second['comment'] === 'why');
await('the progress', fn () => $client->notifications()[0]->doneThroughRevision >= $revision);
proc_terminate($receiver->handle);
proc_close($receiver->handle);

// The receiver has stopped, and this store abandons a delivery after the first failure.
[$lost, $also] = [$client->put('app/b', 1), $client->put('app/c', 1)];
await('two dead letters', fn () => count($client->deadLetters('site')) === 2);
[$letter, $next] = $client->deadLetters();
check('a dead letter', $letter->name === 'site' && $letter->fromRevision === $lost && $letter->toRevision === $lost);
check('reason and time', str_contains($letter->reason, '127.0.0.1') && !str_contains($letter->reason, 'hunter2') && abs($letter->time - time()) < 600);
await('the last error', fn () => $client->notifications()[0]->lastError !== null);
check('counted', $client->notifications()[0]->deadLetters === 2 && $next->id !== $letter->id && $next->fromRevision === $also);
check('a retry without a receiver delivers nothing', $client->retryDeadLetters('site') === 0 && count($client->deadLetters()) === 2);
$receiver = receiver($receiver->address);
check('a retry delivers the selected dead letter', $client->retryDeadLetters('site', [$next->id]) === 1 && json_decode(fgets($receiver->output), true)['revision'] === $also);
check('the delivered dead letter is removed', array_column($client->deadLetters('site'), 'id') === [$letter->id]);
check('the other dead letter is discarded', $client->retryDeadLetters('site', forget: true) === 0 && $client->deadLetters() === []);
proc_terminate($receiver->handle);

$client->setNotification('site', ['webhook' => ['url' => $url, 'secret' => 'file:hook']]);
$site = $client->notifications()[0];
check('replaced', $site->prefix === '/n/' && $site->kinds === [] && !$site->values && $site->doneThroughRevision >= $revision);
$client->removeNotification('site');
check('removed', $client->notifications() === []);

$set = fn (array $target, ...$more) => failure(fn () => $client->setNotification('x', $target, ...$more));
echo $set([]), "\n";
echo $set(['webhook' => ['url' => $url], 'slack' => ['url' => $url]]), "\n";
echo $set(['pager' => ['url' => $url]]), "\n";
echo $set(['webhook' => $url]), "\n";
echo $set(['webhook' => ['secret' => 'env:X']]), "\n";
echo $set(['webhook' => ['url' => $url, 'sekret' => 'hunter2']]), "\n";
echo $set(['slack' => ['url' => 1]]), "\n";
echo $set(['email' => ['to' => 'b@example.com'] + $mail]), "\n";
echo $set(['email' => ['to' => ['b@example.com', 7]] + $mail]), "\n";
echo $set(['webhook' => ['url' => "\xff"]]), "\n";
echo $set(['webhook' => ['url' => 'gopher://x']]), "\n";
echo $set(['webhook' => ['url' => $url, 'secret' => 'hunter2']]), "\n";
echo $set(['webhook' => ['url' => $url]], kinds: ['put']), "\n";
echo failure(fn () => $client->setNotification('a b', ['webhook' => ['url' => $url]])), "\n";
echo failure(fn () => $client->setNotification("\xff", ['webhook' => ['url' => $url]])), "\n";
echo failure(fn () => $client->removeNotification('site')), "\n";
echo failure(fn () => $client->deadLetters('site')), "\n";
echo failure(fn () => $client->retryDeadLetters('site')), "\n";
echo failure(fn () => $client->retryDeadLetters('site', ['1'])), "\n";
echo failure(fn () => $client->retryDeadLetters('site', [-1])), "\n";
check('nothing was set', $client->notifications() === []);
?>
--EXPECTF--
ok - no rules at first
ok - sorted by name
ok - targets
ok - the query string is hidden
ok - prefixes include the client prefix
ok - kinds
ok - other properties
ok - puts below the prefix are delivered
ok - in order
ok - a dead letter
ok - reason and time
ok - counted
ok - a retry without a receiver delivers nothing
ok - a retry delivers the selected dead letter
ok - the delivered dead letter is removed
ok - the other dead letter is discarded
ok - replaced
ok - removed
InvalidArgumentException: invalid notification target: give one of webhook, slack, email and dogstatsd
InvalidArgumentException: invalid notification target: give one of webhook, slack, email and dogstatsd
InvalidArgumentException: invalid notification target: "pager" is not webhook, slack, email or dogstatsd
InvalidArgumentException: invalid notification target: webhook is not an object
InvalidArgumentException: invalid notification target: webhook.url is missing
InvalidArgumentException: invalid notification target: webhook has no field "sekret"; expected url, secret
InvalidArgumentException: invalid notification target: slack.url is not a string
InvalidArgumentException: invalid notification target: email.to is not a list of strings
InvalidArgumentException: invalid notification target: email.to is not a list of strings
EncodingException: $value["webhook"]["url"] cannot be stored: it is not valid UTF-8; use putBytes() for binary data
InvalidArgumentException: the URL of the notification: it must begin with http:// or https://
InvalidArgumentException: the secret of the notification: a rule must not contain a secret: refer to it as env:NAME or file:PATH
InvalidArgumentException: kinds has a value of type string; expected cases of Cfgstore\ChangeType or Cfgstore\EventType
InvalidArgumentException: the name of the notification: 1 to 64 letters, digits, '-', '_' and '.' are allowed
InvalidArgumentException: the name of the notification: letters, digits, '-', '_' and '.' are allowed
KeyNotFoundException: there is no notification rule "site"
KeyNotFoundException: there is no notification rule "site"
KeyNotFoundException: there is no notification rule "site"
InvalidArgumentException: ids must contain only the ids of dead letters, which are integers
InvalidArgumentException: ids must contain only the ids of dead letters, which are integers
ok - nothing was set
