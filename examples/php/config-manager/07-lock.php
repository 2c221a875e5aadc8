<?php
// Step 7: locking. Two processes increment one counter under a lock, so no increment is lost.

(new Cfgstore\Client(prefix: '/config-manager/'))->put('counter', 0);
$inside = sys_get_temp_dir() . '/config-manager-' . getmypid();         // marker that checks mutual exclusion

$children = [];
for ($process = 0; $process < 2; $process++) {
    if (($children[] = pcntl_fork()) === 0) {
        $config = new Cfgstore\Client(prefix: '/config-manager/');
        for ($i = 0; $i < 10; $i++) {
            $config->withLock('counter', function () use ($config, $inside) {
                mkdir($inside) || exit(1);
                $config->put('counter', $config['counter'] + 1);
                rmdir($inside);
            }, wait: 20.0);
        }
        exit(0);
    }
}
$failed = 0;
foreach ($children as $child) {
    pcntl_waitpid($child, $status);
    $failed += $status === 0 ? 0 : 1;
}

$count = (new Cfgstore\Client(prefix: '/config-manager/'))->get('counter');
echo "counter: $count\n";
exit($failed === 0 && $count === 20 ? 0 : 1);
