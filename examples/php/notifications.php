<?php
// Manages notification rules. config-manager/08-notification.php receives notifications, and webhook/ checks their
// signatures.

use Cfgstore\ChangeType;

$config = new Cfgstore\Client(prefix: '/example/notifications/');

// Webhook messages are signed with a secret that each member reads from its own environment.
$hook = ['url' => 'https://ops.example.com/hook', 'secret' => 'env:CFGSTORE_SECRET_HOOK'];
$config->setNotification('example-site', ['webhook' => $hook], prefix: 'app/', kinds: [ChangeType::Put], values: true);

$mail = ['server' => 'smtp+starttls://mail.example.com', 'from' => 'cfgstore@example.com', 'to' => ['ops@example.com']];
$config->setNotification('example-mail', ['email' => $mail + ['user' => 'cfgstore', 'password' => 'file:smtp']], prefix: 'database');

foreach ($config->notifications() as $rule) {
    printf("%s: %s for prefix %s, done through revision %d%s\n", $rule->name, key($rule->target), $rule->prefix,
        $rule->doneThroughRevision, $rule->lastError === null ? '' : ", last error: $rule->lastError");
}

// List the undeliverable messages, and retry them once their target is available again.
foreach ($config->deadLetters('example-site') as $letter) {
    echo "$letter->id: revisions $letter->fromRevision to $letter->toRevision: $letter->reason\n";
}
while ($config->retryDeadLetters('example-site') > 0) {         // `ids: […]` selects some; `forget: true` discards them
}

$config->removeNotification('example-site');
$config->removeNotification('example-mail');
