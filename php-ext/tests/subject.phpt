--TEST--
An integer or a Stringable is the same subject as its text, also under strict types
--FILE--
<?php

declare(strict_types=1);

require __DIR__ . '/setup.inc';
require __DIR__ . '/releases.inc';
$client = client();
$client->put('k', 'old');
$change = start_release($client, ['k' => 'new'], ['users:50%']);
$client->sync();
$values = fn (callable $id) => array_map(function (int $user) use ($client, $id) {
    $client->beginRequest();
    $client->setSubject($id($user));
    return $client->get('k');
}, range(-1, 62));
$stringable = fn (?int $user) => new class ($user) {
    public function __construct(private ?int $user)
    {
    }

    public function __toString(): string
    {
        return (string) ($this->user ?? throw new LogicException('no id'));
    }
};
await('both groups', fn () => count(array_unique($values(strval(...)))) === 2);
check('integers', $values(intval(...)) === $values(strval(...)));
check('objects', $values($stringable) === $values(strval(...)));
check('guests', array_unique($values(fn () => null)) === ['old']);
$isLate = fn () => str_contains($client->changeSet($change->id)->release->reason, 'too late');
check('in time', !$isLate());
$client->setSubject(1);
await('the status names a subject after the read', $isLate);
foreach ([1.5, new stdClass(), $stringable(null)] as $subject) {
    echo failure(fn () => $client->setSubject($subject)), "\n";
}
--EXPECTF--
ok - integers
ok - objects
ok - guests
ok - in time
TypeError: %s, float given
TypeError: %s, stdClass given
LogicException: no id
