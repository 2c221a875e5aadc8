<?php
// Sealed values are encrypted before they leave this process, and are as fast to read as other values. A keyring is
// normally created with `cfgctl keys new` and set in php.ini (cfgstore.keyring); this example writes its own.

$keyring = sys_get_temp_dir() . '/cfgstore-example-keys-' . getmypid() . '.json';
touch($keyring);
chmod($keyring, 0600);                                // a world-readable keyring is rejected
file_put_contents($keyring, json_encode([
    'primary' => '2026-11',
    'keys' => ['2026-11' => base64_encode(random_bytes(32))],
    'patterns' => ['/examples/secret/*'],
]));

$config = new Cfgstore\Client(prefix: '/examples/', keyring: $keyring);
$config->put('secret/database', ['user' => 'shop', 'password' => 'hunter2']);
$config->put('theme', 'dark');                          // matches no pattern, so it is stored in plaintext
echo $config->get('secret/database')['password'], "\n";

$other = new Cfgstore\Client(prefix: '/examples/');     // without the keyring, it sees what the servers see
echo $other->getBytes('secret/database'), "\n", $other->get('theme'), "\n";

// A sealed value is bound to its key, and cannot be opened under another key.
$other->putBytes('secret/moved', $other->getBytes('secret/database'));
try {
    $config->get('secret/moved');
} catch (Cfgstore\Exception\SealedException $e) {
    echo $e->getMessage(), "\n";
}
unlink($keyring);
