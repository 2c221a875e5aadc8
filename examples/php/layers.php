<?php

// Reads an environment over a common base, and changes single paths.

$base = new Cfgstore\Client(prefix: '/example/layers/base/');
$base->put('mail/smtp', ['host' => 'localhost', 'port' => 25]);

$config = new Cfgstore\Client(layers: ['/example/layers/prod/', '/example/layers/base/'], merge: true);
$config->put('mail/smtp', ['host' => 'mail.example.org', 'debug' => true]);
$config->set('mail/smtp.port', 587);
$config->remove('mail/smtp.debug');
echo json_encode($config->tree('mail/')), "\n";     // {"smtp":{"host":"mail.example.org","port":587}}
