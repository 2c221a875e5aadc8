<?php
// Receives every write and deletion, in order and without gaps. To follow a setting, see watch-value.php.

$config = new Cfgstore\Client(prefix: '/examples/');
$from = $config->revision() + 1;
$config->put('job/interval', 60);                       // simulates another client
$config->put('job/interval', 30);
$config->delete('job/interval');

$watch = $config->watch('job/', timeout: 10.0, fromRevision: $from);
foreach ($watch as $revision => $change) {
    echo "$revision: {$change->type->value} {$change->key}: ",
        json_encode($change->previous), ' -> ', json_encode($change->value), "\n";
    if ($change->type === Cfgstore\ChangeType::Delete) {
        break;
    }
}
echo "another watch would resume at revision {$watch->position()}\n";
