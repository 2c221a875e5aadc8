<?php
// Tries to reach the keys of the pool ?other= in every way, and prints each way that succeeds.
['pool' => $own, 'other' => $other] = $_GET;
$client = new Cfgstore\Client();

// The test lists all files as root, so a directory that this user cannot list hides nothing.
$found = '';
foreach (file(__DIR__ . '/files', FILE_IGNORE_NEW_LINES) as $path) {
    $found .= $content = (string) @file_get_contents($path);
    if (str_contains($content, "secret of $other") || str_contains($content, 'password of')) {
        echo "$path\n";
    }
}

$calls = [
    'get' => fn ($pool) => $client->get("$pool/secret", null),
    'path' => fn ($pool) => $client->get("$pool/absent.field", null),
    'has' => fn ($pool) => $client->has("$pool/absent"),
    'entry' => fn ($pool) => $client->entry("$pool/secret"),
    'all' => fn ($pool) => $client->all("$pool/"),
    'put' => fn ($pool) => $client->put("$pool/new", 1),
    'delete' => fn ($pool) => $client->delete("$pool/new"),
    'compare' => fn ($pool) => $client->transaction()->ifExists("$pool/secret")->put("$own/new", 1)->commit(),
    'lock' => fn ($pool) => $client->lock("$pool/job")->release(),
    'watch' => fn ($pool) => $client->subscribe("$pool/", 1)->next(60),
    'history' => fn ($pool) => $client->history("$pool/secret"),
    'diff' => fn ($pool) => $client->diff("$pool/secret", 1),
    'rollback' => fn ($pool) => $client->previewRollback("$pool/secret", 1),
];
foreach ($calls as $name => $call) {
    $call($own);
    try {
        $call($other);
        echo "$name\n";
    } catch (Cfgstore\Exception\AccessDeniedException) {
    }
}

echo str_contains($found, "secret of $own") ? 'done' : 'the search does not find the mirror of this pool';
