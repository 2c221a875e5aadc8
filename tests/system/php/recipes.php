<?php
// Holds one of each recipe with a long TTL, then ends the request in the way that the `end` parameter selects.
class Kept
{
    public static $recipes;
}
$config = new Cfgstore\Client(timeout: 20);
Kept::$recipes = [
    $config->writeLock('r', ttl: 600),
    $config->semaphore('s', 1, ttl: 600),
    $config->leaderLatch('r', ttl: 600),
    $config->doubleBarrier('r', 1, ttl: 600),
    $config->takeJob('r', ttl: 600),
];
match ($_GET['end']) {
    'end' => null,
    'exit' => exit(),
    'fatal' => ini_set('memory_limit', '16M') . str_repeat('x', 1 << 30),
};
