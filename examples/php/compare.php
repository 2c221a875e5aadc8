<?php
// Compares two revisions, finds the change that set each value, and previews a rollback.

$config = new Cfgstore\Client(prefix: '/example/compare/');

$first = $config->put('database', ['host' => 'db1', 'port' => 5432], comment: 'first set-up');
$second = $config->put('database', ['host' => 'db2', 'port' => 5432, 'pool' => ['max' => 8]], comment: 'move to the new rack');
$config->put('theme', 'dark');

foreach ($config->diff('', from: $first, prefix: true) as $difference) {        // `to` defaults to the current revision
    printf("%s %s %s: %s -> %s\n", $difference->type->value, $difference->key, $difference->path,
        json_encode($difference->before), json_encode($difference->after));
}

foreach ($config->blame('database') as $blamed) {
    printf("%-10s %-6s %s\n", $blamed->path, json_encode($blamed->value), $blamed->change?->comment ?? 'no longer kept');
}

$preview = $config->previewRollback('', revision: $first, prefix: true);           // fails if the rollback would fail
echo count($preview), " paths would change; the host is still ", $config['database.host'], "\n";
exit(count($preview) === 3 && $config['database.host'] === 'db2' ? 0 : 1);
