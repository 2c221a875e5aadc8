<?php
// Writes values. When a write returns, it is durable and visible to this request.

$config = new Cfgstore\Client(prefix: '/examples/');

$revision = $config->put('limits', ['per_order' => 2500.0, 'currency' => 'EUR']);
echo "written at revision $revision\n";
$config['theme'] = 'dark';                              // put() with array syntax
unset($config['theme']);                                // delete() with array syntax
$config->putBytes('certificate', "\x30\x82\x01\x0a");   // raw bytes, for data that is not JSON
$config->delete('certificate');

// Compare-and-swap: write only if the key has not changed since it was read.
$entry = $config->entry('limits');
$config->put('limits', ['per_order' => 3000.0] + $entry->value, ifRevision: $entry->revision);
try {
    $config->put('limits', ['per_order' => 1.0], ifRevision: $entry->revision);
} catch (Cfgstore\Exception\ConflictException $e) {
    echo 'refused: ', $e->getMessage(), "\n";
}
echo json_encode($config->get('limits')), "\n";

// An exception reports whether the write may have been applied, and whether a retry may succeed.
try {
    $config->put('handle', fopen('php://memory', 'r'));
} catch (Cfgstore\Exception\ExceptionInterface $e) {
    echo get_class($e), ': ', $e->getMessage(), "\n";
    var_dump($e->mayHaveHappened(), $e->isRetryable());
}
