<?php
// Receives cfgstore notifications. Run it with `php -S 127.0.0.1:8080 receiver.php`, or add it to your site. It accepts
// only recent messages with a valid signature, and processes each message once.
declare(strict_types=1);

require __DIR__ . '/verify.php';

// The secret that the rule's --secret names on the members.
$secret = (string) getenv('CFGSTORE_SECRET_HOOK');
$body = (string) file_get_contents('php://input');

if (!verify($secret, $_SERVER['HTTP_CFGSTORE_SIGNATURE'] ?? '', $body, time())) {
    // After a few 4xx responses, cfgstore stops retrying and records a dead letter.
    http_response_code(403);
    exit;
}

// A message may arrive again with the same id. Instead of a marker file, you could use a table with a unique column.
$seen = (string) (getenv('WEBHOOK_DIR') ?: sys_get_temp_dir()) . '/' . sha1($_SERVER['HTTP_CFGSTORE_DELIVERY']);
if (!file_exists($seen)) {
    $message = json_decode($body, true, flags: JSON_THROW_ON_ERROR);
    foreach ($message['changes'] as $change) {
        error_log("$change[kind] $change[key] at revision $message[revision]");
    }
    // Write the marker last, so that the retry is processed if the work above fails.
    file_put_contents($seen, $body);
}
http_response_code(204);
