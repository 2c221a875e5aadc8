<?php

// Calls methods of the server that have no method of their own. Keys are whole keys, and bytes are base64.

$config = new Cfgstore\Client();

$config->put('/example/administration/limit', 5, comment: 'a first limit');

// A stream is returned as the list of its messages.
foreach ($config->call('history/changes', ['key' => base64_encode('/example/administration/limit')]) as $message) {
    foreach ($message['changes'] ?? [] as $change) {
        echo "revision {$change['revision']}: ", base64_decode($change['value']), "\n";
    }
}

// A response omits empty lists and other default values.
echo count($config->call('auth/user/list')['users'] ?? []), " users\n";
