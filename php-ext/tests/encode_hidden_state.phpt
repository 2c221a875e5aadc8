--TEST--
An object that would lose all its content is refused
--FILE--
<?php

require __DIR__ . '/setup.inc';

// phpcs:disable PSR1.Classes.ClassDeclaration -- Anonymous classes are refused for another reason.
class Money
{
    public function __construct(private int $cents = 5)
    {
    }
}
class Itself implements JsonSerializable
{
    protected int $cents = 5;

    public function jsonSerialize(): mixed
    {
        return $this;
    }
}
class Marker
{
}

$client = client();
$client->put('doc', ['a' => 1]);
$queue = new SplQueue();
$queue[] = 1;
$objects = new SplObjectStorage();
$objects[new stdClass()] = 1;
foreach ([new Money(), new Itself(), $queue, $objects, new SplMinHeap(), new LogicException()] as $value) {
    $errors = [
        failure(fn () => $client->put('doc', $value)),
        failure(fn () => $client->set('doc.a', [(object) ['price' => $value]])),
        failure(fn () => $client->transaction()->put('doc', [$value])),
    ];
    $refusals = preg_grep('/^EncodingException: .* class ' . $value::class . ' has no public properties/', $errors);
    check($value::class, count($refusals) === 3);
}
echo failure(fn () => $client->put('doc', ['price' => new Money()])), "\n";
$client->set('doc.empty', [new stdClass(), new Marker(), new ArrayObject(), new ArrayIterator()]);
echo $client->getBytes('doc'), "\n";
--EXPECTF--
ok - Money
ok - Itself
ok - SplQueue
ok - SplObjectStorage
ok - SplMinHeap
ok - LogicException
EncodingException: $value["price"] cannot be stored: %s; implement JsonSerializable, or pass an array
{"a":1,"empty":[{},{},{},{}]}
