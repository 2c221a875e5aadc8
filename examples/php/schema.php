<?php
// Restricts values with schemas. The servers reject invalid values from every client, including etcdctl.

$config = new Cfgstore\Client(prefix: '/examples/');
$config->bindSchema('database/*', [
    'type' => 'object',
    'required' => ['host', 'password'],
    'properties' => [
        'host' => ['type' => 'string'],
        'port' => ['type' => 'integer', 'minimum' => 1, 'maximum' => 65535],
        'password' => ['type' => 'string', 'minLength' => 8],
    ],
]);
$config->put('database/main', ['host' => 'db1', 'port' => 5432, 'password' => 'correct horse']);

try {
    $config->put('database/main', ['host' => 'db2', 'port' => '5432']);
    exit("a database without a password was accepted\n");
} catch (Cfgstore\Exception\SchemaException $e) {
    foreach ($e->violations() as $violation) {
        echo "{$violation['key']}: {$violation['path']} {$violation['message']}\n";
    }
}
echo $config->get('database/main')['host'], " is still the host\n";

foreach ($config->checkValue('database/new', ['host' => 'db2']) as $violation) {     // validates without writing
    echo "would be refused: {$violation['path']} {$violation['message']}\n";
}
foreach ($config->schemas() as $bound) {
    echo "$bound->pattern: ", json_encode($bound->schema), "\n";
}
// List the existing values that would violate a stricter schema.
foreach ($config->checkSchema('database/*', ['required' => ['pool']]) as $violation) {
    echo "violation: {$violation['key']} {$violation['path']} {$violation['message']}\n";
}

$config->unbindSchema('database/*');
$config->bindSealed('secret/*');                // from now on, only sealed values: see sealed.php
try {
    $config->put('secret/api', 'in plaintext');
    exit("a secret was stored in plaintext\n");
} catch (Cfgstore\Exception\SchemaException $e) {
    echo $e->violations()[0]['message'], "\n";
}
$config->unbindSchema('secret/*');
