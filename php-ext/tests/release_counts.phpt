--TEST--
Requests that read a released key are counted with their results, and PHP controls the release
--INI--
cfgstore.data_dir=${CFGSTORE_TEST_DIR}/release_counts
--FILE--
<?php

require __DIR__ . '/setup.inc';
require __DIR__ . '/releases.inc';
use Cfgstore\{ChangeSetState, Client, ReleaseVerdict};

$client = new Client();
$client->transaction()->put('n', 1)->put('other', 0)->commit();
$change = start_release($client, ['n' => 2], ['50%', '100%']);
check('started', [$change->state, $change->release->plan, $change->release->step, $change->release->steps[0]->target]
    === [ChangeSetState::Releasing, ['50%', '100%'], 1, '50%']);
echo strstr(failure(fn () => $client->put('n', 3)), ':', true), "\n";

$counted = function (int $step, int $requests) use ($client, $change): array {
    $read = fn () => $client->changeSet($change->id)->release->steps[$step];
    await('the counts', fn () => ($now = $read())->stable->requests + $now->canary->requests >= $requests);
    $now = $read();
    return [$now->stable->requests, $now->canary->requests, $now->stable->failed + $now->canary->failed];
};

// Neither a preview nor a request that reads other keys is counted.
php('cfgstore_get("n");', ['cfgstore.release' => 'canary']);
in_units($client, fn () => $client->get('other'));
$decodes = 'for ($n = 0; $n < 200; $n++) { $c->beginRequest(); echo $c->get("n"); $c->endRequest(); }';
$values = php('$c = new Cfgstore\Client();' . $decodes, ['cfgstore.client_name' => 'lots']);
check('each unit is in its group', $counted(0, 200) === [substr_count($values, '1'), substr_count($values, '2'), 0]);
await('the metrics', fn () => pool_counter('lots', 'requests') === 200);
echo pool_counter('lots', 'decodes'), " values were decoded\n";

$forks = php('$c = new Cfgstore\Client();
    $c->beginRequest();
    $c->get("n");
    $c->endRequest();
    foreach ([1, 2] as $child) {
        if (pcntl_fork() === 0) {
            ' . $decodes . '
            exit("\n");
        }
        pcntl_wait($status);
    }');
check('children draw their own lots', count(array_unique(explode("\n", trim($forks)))) === 2);
check('and are counted', array_sum($counted(0, 601)) === 601);

check('paused', $change->pause()->release->paused && !$change->resume()->release->paused);
check('a step ends once', $change->advance()->release->step === 2 && $change->advance()->release->step === 2);

$quiet = ['cfgstore.stats' => 0];
$report = '$c = new Cfgstore\Client(); $c->endRequest(failed: true); $c->beginRequest(); $c->endRequest();';
foreach (['', $report, 'http_response_code(404);', 'http_response_code(503);', 'throw new Error();'] as $end) {
    $web = php_start('cfgstore_get("n");' . $end, $quiet, true, ['-q'], true);
    stream_get_contents($web->output);
    proc_close($web->handle);
}
$unit = '$c = new Cfgstore\Client(); $c->beginRequest(); $c->cacheKey();';
php($unit . '$c->endRequest(true);', $quiet);
php($unit . 'posix_kill(getmypid(), 9);', $quiet);
php($unit . '$c->endRequest();', ['cfgstore.release' => 'host']);
echo 'stable, canary, failed: ', json_encode($counted(1, 8)), "\n";

$live = $client->changeSet($change->id);
check('live', $live->release->verdict === ReleaseVerdict::WaitingForTraffic && $live->release->reason !== ''
    && $live->differences[0]->proposed === 2 && count($client->changeSets([ChangeSetState::Releasing])) === 1);
check('published', $live->advance()->state === ChangeSetState::Published && $client->get('n') === 2);

$client->protect('n', 0, requireRelease: true);
$change = $client->changeSet($client->transaction()->put('n', 3)->propose('Demanded'));
check('demanded', $client->protection()[0]->requireRelease && $change->requirements[0]->requireRelease
    && $change->release === null);
$refused = [
    $change->publish(...),
    $change->advance(...),
    fn () => $change->release([10]),
    fn () => $change->release(['9%', '1%']),
    fn () => $change->release(wait: -1),
    fn () => $change->release(minRequests: -1),
    fn () => $change->release(maxErrors: NAN),
];
foreach ($refused as $call) {
    echo failure($call), "\n";
}
echo json_encode($change->release()->release->plan), "\n";
$ended = $change->withdraw('Not today');
check('withdrawn', [$ended->state, $ended->release->verdict, array_slice($ended->reviews, -1)[0]->comment]
    === [ChangeSetState::Withdrawn, ReleaseVerdict::Ended, 'Not today']);
--EXPECTF--
ok - started
ProtectedException
ok - each unit is in its group
2 values were decoded
ok - children draw their own lots
ok - and are counted
ok - paused
ok - a step ends once
stable, canary, failed: [0,8,5]
ok - live
ok - published
ok - demanded
ProtectedException: %s
InvalidArgumentException: %s
InvalidArgumentException: steps has a value of type int; expected strings such as "10%"
InvalidArgumentException: %scannot follow%s
InvalidArgumentException: wait is -1; expected seconds, not negative
InvalidArgumentException: minRequests is -1; expected at least 1
InvalidArgumentException: %s
["1%","10%","50%","100%"]
ok - withdrawn
