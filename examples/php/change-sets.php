<?php

// Changes protected keys through a change set. With users, a rule such as protect('', 1, 'leads') also demands
// that a second person approves it.

use Cfgstore\ChangeSetState;
use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\Exception\ProtectedException;

$config = new Cfgstore\Client(prefix: '/example/change-sets/');
$config->put('database', ['host' => 'db1']);
$config->protect('', approvals: 0);
echo count($config->protection()), " protected prefix\n";

try {
    $config->put('database', ['host' => 'db2']);
} catch (ProtectedException $e) {
    echo $e->getMessage(), "\n";
}

$id = $config->transaction()->put('database', ['host' => 'db2'])->propose('Move to db2');
$rival = $config->transaction()->put('database', ['host' => 'db3'])->propose('Move to db3');
foreach ($config->changeSets([ChangeSetState::Open]) as $change) {
    echo "change set $change->id by $change->author: $change->description\n";
}

$change = $config->changeSet($id);
try {
    $change->approve('Checked');
} catch (InvalidArgumentException $e) {
    // Only another authenticated user can approve, and this store has no users.
    echo $e->getMessage(), "\n";
}
echo 'revision ', $change->publish(), ': ', $config->get('database.host'), "\n";

// The other proposal rests on the old value, so it can no longer be published.
$change = $config->changeSet($rival);
foreach ($change->differences as $it) {
    echo "$it->key was {$it->base['host']}, is {$it->current['host']}, would be {$it->proposed['host']}\n";
}
echo $change->reject('db2 is in use now')->state->value, "\n";

$change = $config->changeSet($config->transaction()->delete('database')->propose('Clean up'));
echo $change->discard('It is still needed')->state->value, "\n";

$config->unprotect('');
