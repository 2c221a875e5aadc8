<?php
// One request of one worker. It records when it first sees each value of the counter that visible.php writes. A skipped
// value gets the time of the newer value that replaced it.
const LAST = 299;
ini_set('cfgstore.consistency', 'latest'); // a read after a change must include that change
$config = new Cfgstore\Client();
$key = $_GET['key'];
$subscription = $config->subscribe($key);
$times = [];
touch(getenv('BENCH_DIR') . '/ready.' . getmypid());
while (count($times) <= LAST && $subscription->next(30.0)) {
    $value = $config->get($key);
    $now = hrtime(true);
    while (count($times) <= $value) {
        $times[] = $now;
    }
}
foreach ($times as $n => $ns) {
    echo "seen $n $ns\n";
}
