<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Client;
use Cfgstore\ClientInterface;
use Cfgstore\Fake\FakeClient;
use Cfgstore\Fake\Store as FakeStore;
use Cfgstore\Tests\Support\Store;
use PHPUnit\Framework\TestCase;

/** Makes the same calls on the fake and on the extension, for the details that the conformance table leaves out. */
final class ParityTest extends TestCase
{
    private const DOCUMENTS = [
        '{"a":1,"b":{"c":[1,2.50,{"d":null}]},"e.f":"x\\\\\\"}","7":true,"":{"":0}}',
        "{\n  \"a\" : [ ] ,\n  \"b\" : { } ,\n  \"z\" : [ 1 , 2 ]\n}\n",
        '{"\u0061":{"x":1},"b":[[]]}',
        '{ "a": 1 }',
        '{"a":1, "b":2,"a":3}',
        '[1, {"a": 2}]',
        '{"a.x":1,"a":{"y":2},"b.c":{"2.d":3}}',
        '[]',
        '5',
        'null',
        'not JSON',
    ];
    private const PATHS = [
        'k', 'k.a', 'k.a.x', 'k.a.0', 'k.a.1', 'k.a.01', "k.\xff",
        'k.b', 'k.b.c', 'k.b.c.0', 'k.b.c.1', 'k.b.c.2.d', 'k.b.c.2.d.e', 'k.b.c.3',
        'k.b.c.4', 'k.b.c.01', 'k.b.c.x', 'k.b.0.n', 'k.e\.f', 'k.e.f', 'k.7', 'k.0', 'k.1.a', 'k.z.0', 'k.z.1',
        'k.z.2', 'k.new.0.é', 'k.', 'k..', 'k\.a', 'k.\\\\', '.k', 'none', 'none.a', '',
    ];

    private static Store $store;

    public static function setUpBeforeClass(): void
    {
        self::$store = new Store();
    }

    public static function tearDownAfterClass(): void
    {
        self::$store->stop();
    }

    public function testReadsOfPaths(): void
    {
        $this->compare(function (ClientInterface $client) {
            foreach (self::DOCUMENTS as $document) {
                $client->putBytes('k', $document);
                foreach (self::PATHS as $path) {
                    yield "entry $path in $document" => fn () => $client->entry($path)->value;
                    yield "bytes $path in $document" => fn () => $client->getBytes($path);
                    yield "isset $path in $document" => fn () => isset($client[$path]);
                    foreach (['get', 'has', 'getInt', 'getFloat', 'getBool', 'getString', 'getArray'] as $read) {
                        yield "$read $path in $document" => fn () => $client->$read($path);
                    }
                    foreach ([null, 1] as $default) {
                        yield "default $default $path in $document" => fn () => $client->getInt($path, $default);
                    }
                }
            }
        });
    }

    public function testWritesOfPaths(): void
    {
        $this->compare(function (ClientInterface $client) {
            foreach (self::DOCUMENTS as $document) {
                foreach (self::PATHS as $path) {
                    foreach (['set' => [$path, ['v' => 1.0]], 'remove' => [$path]] as $write => $arguments) {
                        if ($client->getBytes('k', null) !== $document) {
                            $client->putBytes('k', $document);
                        }
                        yield "$write $path in $document" =>
                            fn () => [$client->$write(...$arguments) > 0, $client->getBytes('k', null)];
                    }
                }
            }
        });
    }

    public function testListsAndEntries(): void
    {
        $this->compare(function (ClientInterface $client) {
            foreach (['m', 'm/a', 'm/a/b', 'm//c/', 'm/d', 'm/d/e', 'm/', 'm-x', '10', '9'] as $index => $key) {
                $client[$key] = $index % 2 === 0 ? ['n' => $index] : $index;
            }
            foreach (['', 'm', 'm/', 'm/a', 'none', 'm-', 'é', 'http://a/', 'localhost:2379'] as $prefix) {
                yield "all $prefix" => fn () => $client->all($prefix);
                yield "tree $prefix" => fn () => $client->tree($prefix);
                yield "below $prefix" => fn () => $client->withPrefix($prefix)->tree();
                yield "all below $prefix" => fn () => $client->withPrefix($prefix)->all();
            }
            $client->put('m', 2);
            $entry = $client->entry('m');
            yield 'entry' => fn () => [$entry->key, $entry->version, $entry->revision - $entry->createRevision];
            $client->put(str_repeat('p/', 65), 1);
            yield 'deep tree' => fn () => $client->tree();
        });
    }

    public function testInvalidWrites(): void
    {
        $this->compare(function (ClientInterface $client) {
            $private = new class () {
                private int $amount = 1;
            };
            foreach ([NAN, "\xff", fn () => 1, STDIN, $private, new \SplQueue()] as $index => $value) {
                yield "value $index" => fn () => $client->put('k', ['in' => $value]);
            }
            foreach ([0.0, -1.0, NAN, INF, 4e8] as $ttl) {
                yield "ttl $ttl" => fn () => $client->put('k', 1, ttl: $ttl);
            }
            foreach (["two\nlines", "\xff", str_repeat('c', 1025)] as $index => $comment) {
                yield "comment $index" => fn () => $client->put('k', 1, comment: $comment);
            }
            yield 'twice' => fn () => $client->transaction()->put('k', 1)->put('k', 2)->commit();
            yield 'expire' => fn () => $client->expire('k', 5);
            yield 'expire at a revision' => fn () => $client->expire('k', 5, 1);
            yield 'ttl' => fn () => $client->ttl('k');
            $large = $client->transaction();
            array_map(fn (int $key) => $large->put("$key", 1), range(0, 128));
            yield '129 writes' => $large->commit(...);
            yield 'nothing was written' => $client->all(...);
        });
    }

    /**
     * @testWith [false]
     *           [true]
     */
    public function testLayers(bool $merge): void
    {
        $this->compare(function (ClientInterface $root, \Closure $layered) use ($merge) {
            $client = $layered(['top/', 'middle/', 'base/'], $merge);
            $from = $root->sync() + 1;
            $root->put('base/k.d', 'key');
            $root->putBytes('base/k', '{"a":{"x":1,"y":2},"b":[1,2],"c":3,"n":null}');
            $root->putBytes('top/k', '{"a":{"y":null,"z":{"q":null}},"b":{},"d":[]}');
            $root->putBytes('middle/k', '{"c":null,"e":{"f":1}}');
            $root->transaction()->put('base/s', ['a' => 1])->put('top/s', 5)->commit();
            $root->transaction()->put('base/o', ['p' => 1])->put('top/o.p', 2)->commit();
            foreach (['k', 'k.a.x', 'k.a.y', 'k.c', 'k.d', 'k.e.f', 's', 's.a', 'o', 'o.p'] as $name) {
                yield "get $name" => fn () => $client->get($name);
                yield "bytes $name" => fn () => $client->getBytes($name);
            }
            yield 'all' => $client->all(...);
            yield 'below' => fn () => $client->withPrefix('k.')->all();
            yield 'tree' => $client->tree(...);
            yield 'set in a later layer' => fn () => $client->set('o.q', 1) > 0;
            $root->delete('top/k');
            $root->delete('base/s');
            $root->put('top/end', true);
            $changes = [];
            foreach ($client->watch(timeout: 120.0, fromRevision: $from) as $change) {
                $changes[] = ['revision' => $change->revision - $from] + get_object_vars($change);
                if ($change->key === 'end') {
                    break;
                }
            }
            // The order within a revision is not defined.
            sort($changes);
            yield 'changes' => fn () => $changes;
            foreach ([[], ['a/', 'a/b/'], ['a/', 'a/'], range('a', 'i')] as $index => $layers) {
                yield "layers $index" => fn () => is_object($layered($layers, $merge));
            }
        });
    }

    public function testFlagsWithoutARule(): void
    {
        $flags = ['not JSON', '[]', '"x"', 'null', '{}', '{"state":"on","variants":{"a":1}}', '{"state":"DISABLED"}'];
        array_push($flags, 'true', ' false');
        $variants = ['true', '1', '1.0', '1e2', '9223372036854775808', '"x"', '[]', '{"k":{}}', 'null'];
        array_push($variants, '"' . str_repeat('x', 65536) . '"', ...array_map(
            fn (int $depth) => str_repeat('[', $depth) . str_repeat(']', $depth),
            [46, 47],
        ));
        $rests = [
            ...array_map(fn (string $value) => "\"variants\":{\"a\":$value},\"defaultVariant\":\"a\"", $variants),
            '"variants":{}', '"variants":[1],"defaultVariant":"0"', '"variants":{"a":1}',
            '"variants":{"cfgstore-off":false},"defaultVariant":"cfgstore-off"',
        ];
        foreach (['"0"', '"b"', '""', 'null', 'true', 'false', '0', '[]'] as $name) {
            $rests[] = "\"variants\":{\"0\":1,\"true\":2,\"\":3},\"defaultVariant\":$name,\"other\":1";
        }
        foreach (['{}', 'null', '[]', 'false', '"a"'] as $rule) {
            $rests[] = "\"variants\":{\"a\":1},\"defaultVariant\":\"a\",\"targeting\":$rule";
        }
        foreach ($rests as $rest) {
            array_push($flags, "{\"state\":\"ENABLED\",$rest}", "{\"state\":\"DISABLED\",$rest}");
        }
        $flags[] = '{"state":"DISABLED","variants":{"a":1},"targeting":{"if":[true,"a"]}}';
        $this->compare(function (ClientInterface $root, \Closure $layered) use ($flags) {
            $write = $root->transaction()->put('top/flags/merged', ['state' => 'ENABLED']);
            $valid = ['state' => 'ENABLED', 'variants' => ['a' => 1], 'defaultVariant' => 'a'];
            $write->put('base/flags/merged', $valid)->put('base/flags/later', $valid);
            $write->put('top/flags/in', ['side' => $valid]);
            foreach ($flags as $name => $flag) {
                $write->putBytes("top/flags/$name", $flag);
            }
            $write->commit();
            $client = $layered(['top/', 'base/'], true);
            foreach ([...array_keys($flags), 'merged', 'later', 'in.side', 'none', ''] as $name) {
                $what = substr($flags[$name] ?? $name, 0, 140) . " ($name)";
                yield "no default for $what" => fn () => $client->flag("$name");
                yield "a user as the default for $what" => fn () => $client->flag("$name", 42);
                foreach ([false, null, 7, 0.5, 'mine', ['mine'], new \stdClass()] as $index => $default) {
                    yield "default $index for $what" => fn () => [
                        $client->view()->flag("$name", $default, new \stdClass()),
                        ['message' => ''] + get_object_vars($client->flagDetails("$name", $default, 42)),
                    ];
                }
            }
            foreach ([0, 4096, 4097] as $bytes) {
                yield "subject of $bytes bytes" => fn () => $root->setSubject(str_repeat('s', $bytes));
            }
            yield 'an integer as the subject' => fn () => $root->setSubject(42);
            yield 'a Stringable as the subject' => fn () => $root->setSubject(new \SplFileInfo('42'));
        });
    }

    public function testLocksOfAUnitOfWork(): void
    {
        $this->compare(function (ClientInterface $client) {
            $outside = $client->lock('outside');
            $client->beginRequest();
            $inside = $client->lock('inside');
            $client->endRequest();
            yield 'held' => fn () => [$outside->isHeld(), $inside->isHeld()];
            yield 'release again' => $inside->release(...);
            yield 'free' => fn () => $client->withLock('inside', fn ($lock) => $lock->isHeld(), wait: 120.0);
            yield 'write' => fn () => $client->transaction()->ifHeld($inside)->put('k', 1)->commit();
            yield 'upgrade of an exclusive lock' => $outside->upgrade(...);
            $outside->release();
        });
    }

    public function testServices(): void
    {
        $this->compare(function (ClientInterface $client) {
            $services = $client->services();
            $anywhere = fn (array $list) => array_map(fn ($one) => array_replace($one, ['host' => '']), $list);
            $checks = [['ttl' => '10m', 'name' => 'n', 'notes' => '0'], ['ttl' => '600', 'id' => '7']];
            $register = fn () => $services->register('P/~:', 1, ['V2'], $checks, meta: ['b' => '', 'a' => 'x']);
            $steps = [
                $register,
                fn () => $services->register('p/~:', id: '5', address: '::1', weights: ['warning' => 0]),
                fn () => $services->heartbeat('P/~:', 'warning', "note \xff", '7'),
                fn () => $services->heartbeat('P/~:', checkId: 'service:P/~::1'),
                fn () => $services->maintain('P/~:', ''),
                $register,
                fn () => $services->heartbeat('5'),
                fn () => $services->register('other', id: '5'),
                fn () => $services->deregister('P/~:'),
            ];
            foreach ($steps as $index => $step) {
                yield "step $index" => $step;
                yield "all $index" => fn () => $anywhere($services->find('p/~:', all: true, datacenter: 'DC1'));
                yield "tagged $index" => fn () => $anywhere($services->find('p/~:', ['v2']));
                yield "local $index" => fn () => $anywhere($services->local());
            }
            $wrong = [
                ['port' => 65536], ['tags' => [1]], ['id' => "a\n"], ['address' => 'a:80'], ['meta' => ['a' => 1]],
                ['weights' => ['passing' => 0]], ['weights' => ['critical' => 1]], ['check' => ['/health']],
                ['check' => ['ttl' => '10x']], ['check' => ['ttl' => 0.5]], ['check' => ['command' => ['true']]],
                ['check' => ['ttl' => 5, 'tcp' => true]], ['check' => ['ttl' => 5, 'interval' => 5]],
                ['meta' => ['a' => str_repeat('x', 16384)]], ['check' => ['ttl' => 0]],
            ];
            foreach ($wrong as $index => $arguments) {
                yield "wrong $index" => fn () => $services->register('x', ...$arguments);
            }
        });
    }

    /** @param \Closure(ClientInterface, \Closure): iterable<string, callable> $calls */
    private function compare(\Closure $calls): void
    {
        $prefix = '/' . bin2hex(random_bytes(4)) . '/';
        $fake = new FakeStore();
        $outcomes = [];
        $kinds = [Client::class => ['endpoints' => self::$store->socket()], FakeClient::class => ['store' => $fake]];
        foreach ($kinds as $class => $where) {
            $layered = fn (array $layers, bool $merge) =>
                new $class(...$where, layers: array_map(fn ($layer) => $prefix . $layer, $layers), merge: $merge);
            foreach ($calls(new $class(...$where, prefix: $prefix), $layered) as $name => $call) {
                $outcomes[$class][$name] = json_encode(Outcome::of($call), JSON_PRESERVE_ZERO_FRACTION);
            }
        }
        $this->assertSame($outcomes[Client::class], $outcomes[FakeClient::class]);
    }
}
