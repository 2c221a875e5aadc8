<?php

// Claims a task with a key that expires, even if this process has ended.

$config = new Cfgstore\Client(prefix: '/example/expiring/');
try {
    $revision = $config->put('report', gethostname(), ifRevision: 0, ttl: 5.0);
    $config->expire('report', 30.0, ifRevision: $revision);
    echo "claimed for {$config->ttl('report')} s\n";
} catch (Cfgstore\Exception\ConflictException) {
    echo "{$config->get('report', 'another host')} has claimed it\n";
}
