--TEST--
enums and Stringable objects in a flag's context count as their values, whatever __toString() does
--FILE--
<?php

// phpcs:disable PSR1.Classes.ClassDeclaration, PSR1.Files.SideEffects

require __DIR__ . '/setup.inc';

enum Number: int
{
    case Seven = 7;
}

enum Role
{
    case Staff;
}

$text = fn (Closure $make) => new class ($make) {
    public function __construct(private Closure $make)
    {
    }

    public function __toString(): string
    {
        return ($this->make)();
    }
};
$client = client();
$rule = ['or' => [['in' => ['Staff', ['var' => 'user.roles']]], ['===' => [['var' => 'targetingKey'], '7']]]];
$put = fn (string $yes) => $client->put(
    'flags/f',
    ['state' => 'ENABLED', 'variants' => ['true' => $yes, 'false' => 'no'], 'targeting' => $rule],
);
$put('yes');
$renew = function () use (&$endless, &$renew, $text): string {
    $endless = $text($renew);
    return '7';
};
$renew();
$contexts = [
    'a backed enum' => Number::Seven,
    'a pure enum' => ['user' => ['roles' => [Role::Staff]]],
    'an id' => $text(fn () => '7'),
    'another id' => ['targetingKey' => $text(fn () => '8'), 'unread' => $text(fn () => exit('read'))],
    'a list' => ['user.roles' => array_map(fn ($role) => $text(fn () => "$role"), [...range(1, 99), 'Staff'])],
    'a property' => ['user' => $text(fn () => '7')],
    'a collection' => new CachingIterator(new ArrayIterator([])),
    'an exception' => $text(fn () => throw new Exception()),
    'endless objects' => ['targetingKey' => &$endless],
    'a change' => $text(fn () => [$put('new'), $client->flag('f', ''), '7'][2]),
];
foreach ($contexts as $name => $context) {
    $details = $client->flagDetails('f', 'default', $context);
    echo "$name: ", $client->flag('f', 'default', $context), ' ', $details->error ?? $details->value, "\n";
}
$client->flag('f', '', $text(fn () => exit("exit\n")));
echo "not reached\n";
--EXPECT--
a backed enum: yes yes
a pure enum: yes yes
an id: yes yes
another id: no no
a list: yes yes
a property: default INVALID_CONTEXT
a collection: default INVALID_CONTEXT
an exception: default INVALID_CONTEXT
endless objects: default INVALID_CONTEXT
a change: new new
exit
