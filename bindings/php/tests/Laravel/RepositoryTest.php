<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Laravel;

use Cfgstore\Fake\FakeClient;
use Cfgstore\Laravel\ConfigRepository;
use Cfgstore\Laravel\Source;
use Cfgstore\Tests\Support\Store;
use Illuminate\Config\Repository;
use Illuminate\Support\Arr;
use PHPUnit\Framework\TestCase;

/** The rules by which files, stored keys and set() combine. */
final class RepositoryTest extends TestCase
{
    private const FILES = ['shop' => [
        'name' => 'Shop', 'none' => null, 'hosts' => ['a', 'b'], 'theme' => ['colour' => 'blue', 'font' => 'serif'],
    ]];

    private static Store $store;
    private Source $source;

    public static function setUpBeforeClass(): void
    {
        require_once 'Illuminate/autoload.php';
        self::$store = new Store();
    }

    public static function tearDownAfterClass(): void
    {
        self::$store->stop();
    }

    /** Config::partialMock() makes such an instance. */
    public function testAnInstanceWithoutItsConstructorBehavesAsLaravelsDoes(): void
    {
        $config = (new \ReflectionClass(ConfigRepository::class))->newInstanceWithoutConstructor();
        $config->set('a.b', 1);
        $this->assertSame([1, 2, true], [$config->get('a.b'), $config->get('c', 2), $config->has('a')]);
    }

    public function rules(): iterable
    {
        $theme = fn (string $colour) => ['colour' => $colour, 'font' => 'serif'];
        $red = ['shop' => ['theme' => ['colour' => 'red']]];
        $rules = [
            'nothing stored' => [[], 'shop', self::FILES['shop']],
            'a document merges' => [$red, 'shop.theme', $theme('red')],
            'slashes' => [['shop/theme/colour' => 'red'], 'shop.theme', $theme('red')],
            'dots' => [['shop.theme.colour' => 'red'], 'shop.theme', $theme('red')],
            'only in the store' => [['payment/limits' => ['max' => 5]], 'payment', ['limits' => ['max' => 5]]],
            'the longer key wins' => [
                $red + ['shop.theme.colour' => 'green', 'shop/theme' => ['colour' => 'pink']],
                'shop.theme',
                $theme('green'),
            ],
            'a slash wins a tie' => [['shop/name' => 'slash', 'shop.name' => 'dot'], 'shop.name', 'slash'],
            'a list replaces' => [['shop' => ['hosts' => ['c']]], 'shop.hosts', ['c']],
            'an empty list replaces' => [['shop/hosts' => []], 'shop.hosts', []],
            'a map replaces a list' => [['shop/hosts' => ['x' => 1]], 'shop.hosts', ['x' => 1]],
            'an item of a list' => [['shop/hosts/1' => 'c'], 'shop.hosts', ['a', 'c']],
            'an empty map changes nothing' => [['shop/theme' => (object) []], 'shop.theme', $theme('blue')],
            'an empty document changes nothing' => [['shop' => (object) []], 'shop', self::FILES['shop']],
            'an empty list replaces a map' => [['shop/theme' => []], 'shop.theme', []],
            'so it does in a document' => [['shop' => ['theme' => []]], 'shop.theme', []],
            'a map of numbers merges' => [['shop/theme' => (object) ['x']], 'shop.theme', $theme('blue') + ['x']],
            'null replaces' => [['shop/theme' => null], 'shop.theme', null],
            'a scalar hides a map' => [['shop/theme' => 5], 'shop.theme.font', 'default'],
            'a key below a scalar' => [['shop/name/short' => 'S'], 'shop.name', ['short' => 'S']],
            'a stored scalar that is a folder' => [['shop/a' => 1, 'shop/a/b' => 2], 'shop.a', ['' => 1, 'b' => 2]],
            'so is a member' => [['shop' => ['a' => 1], 'shop/a/b' => 2], 'shop.a', ['' => 1, 'b' => 2]],
            'numbers' => [['shop/n/10' => 'c', 'shop/n/9' => 'b'], 'shop.n', [9 => 'b', 10 => 'c']],
            'false' => [['shop/name' => false], 'shop.name', false],
            'another section' => [['shopping' => 1, 'shop-x/name' => 2], 'shop', self::FILES['shop']],
            'a slash in config()' => [['shop/name' => 'x'], 'shop/name', 'default'],
            'a number as a name' => [['404' => ['text' => 'x']], '404.text', 'x'],
            'the own settings' => [['cfgstore/prefix' => '/x/'], 'cfgstore.prefix', 'default'],
        ];
        foreach ($rules as $name => $rule) {
            yield "$name, fake" => [true, ...$rule];
            yield "$name, store" => [false, ...$rule];
        }
    }

    /** @dataProvider rules */
    public function testRule(bool $fake, array $stored, string $key, mixed $expected): void
    {
        $config = $this->repository($stored, $fake);
        $this->assertSame($expected, $config->get($key, 'default'));
        $this->assertSame($expected, $config->get($key, 'default'));
        $this->assertSame($expected !== 'default', $config->has($key));
        $name = explode('.', $key)[0];
        foreach ($config->has($name) ? Arr::dot([$name => $config->get($name)]) : [] as $path => $value) {
            for ($parent = explode('.', $path), $rest = []; $parent; array_unshift($rest, array_pop($parent))) {
                $this->assertSame($value, data_get($config->get(implode('.', $parent)), $rest), $path);
            }
        }
        $this->assertSame(self::FILES, $config->all());
    }

    /**
     * @testWith [0]
     *           [20]
     */
    public function testAFilesMapOfNumbersKeepsItsOrder(int $otherKeys): void
    {
        $files = ['shop' => ['plans' => [100 => 'gold', 50 => 'silver', 10 => 'base'], 'list' => ['a']]];
        $stored = ['shop' => ['own' => [7 => 1, 3 => 1]], 'shop/plans/10' => 'new'];
        foreach (['plans/20', 'plans/3', 'list/10', 'list/2', 'own/5', ...range(0, $otherKeys)] as $name) {
            $stored["shop/$name"] = 1;
        }
        $shop = $this->repository($stored, false, $files)->get('shop');
        $this->assertSame([100 => 'gold', 50 => 'silver', 10 => 'new', 3 => 1, 20 => 1], $shop['plans']);
        $this->assertSame([[0, 2, 10], [3, 5, 7]], [array_keys($shop['list']), array_keys($shop['own'])]);
    }

    /** The extension nests many keys in advance, and keeps the result. With the fake, they are placed one by one. */
    public function testALargeSectionFollowsTheSameRules(): void
    {
        mt_srand(1);
        $pick = fn (array $choices) => $choices[mt_rand(0, count($choices) - 1)];
        $values = [1, null, 'x', [], (object) [], ['c'], ['font' => 2], ['theme' => ['0' => 3, 'font' => []]]];
        for ($round = 0; $round < 40; $round++) {
            $stored = $round === 0 ? ['shop' . str_repeat('/a', 70) => 1] : ['shopping/name' => 1];
            while (count($stored) < 20) {
                for ($key = 'shop', $depth = $pick([0, 1, 1, 2, 2, 2, 2, 3, 3, 3]); $depth > 0; $depth--) {
                    $key .= $pick(['/', '.']) . $pick(['theme', 'theme-x', 'hosts', 'font', '0', '2', '10', '']);
                }
                $stored[$key] = $pick($values);
            }
            $expected = $this->repository($stored, fake: true)->get('shop');
            $config = $this->repository($stored);
            for ($request = 0; $request < 3; $request++) {
                $this->source->hold(true);
                $this->assertSame($expected, $config->get('shop'), json_encode($stored));
            }
            $this->assertSame($round === 0, $this->source->nested('shop') === []);
            $this->assertSame(self::FILES, $config->all());
        }
    }

    public function testBehavesLikeLaravelWhileNothingIsStored(): void
    {
        $files = self::FILES + ['object' => collect(['a' => ['b' => 1]]), 7 => 'seven'];
        $files += ['x.y' => 'literal', 'x' => ['y' => 'nested', 'z.z' => 1], 'only.literal' => null];
        $calls = [
            ['get', null], ['get', ''], ['get', 7], ['get', 'shop.'], ['get', 'shop.none', 1], ['get', 'shop.name.0'],
            ['get', 'no.such', fn () => 'lazy'], ['get', 'object.a.b'], ['get', 'object.x', 2], ['has', 'shop.none'],
            ['get', ['shop.name', 'x' => 1]], ['has', ['shop.name', 'x']], ['has', []], ['offsetExists', 'shop.x'],
            ['get', 'x.y'], ['get', 'x.z.z'], ['has', 'only.literal'], ['getMany', ['x.y', 'only.literal' => 1]],
            ['push', 'shop.hosts', 'z'], ['prepend', 'shop.hosts', 'y'], ['offsetUnset', 'shop.name'],
            ['set', ['a.b' => 1, 'shop.theme' => []]], ['offsetGet', 'shop'], ['get', 'a.b'], ['all'],
        ];
        [$ours, $theirs] = [$this->repository([], true, $files), new Repository($files)];
        foreach ($calls as $arguments) {
            $method = array_shift($arguments);
            $this->assertSame($theirs->$method(...$arguments), $ours->$method(...$arguments), $method);
        }
        $files['object']['a'] = ['b' => 2];
        $this->assertSame(2, $ours->get('object.a.b'));
    }

    /**
     * @testWith [false, {"a": [], "b": {"x": 1}, "c": {"x": 1}, "d": [], "e": {"x": 1}}]
     *           [true, {"a": [], "b": {"x": 1}, "c": [], "d": [], "e": {"x": 1}}]
     */
    public function testAnEmptyListDiffersFromAnEmptyMapInEveryLayer(bool $merge, array $expected): void
    {
        $client = self::$store->client($root = uniqid('/') . '/');
        $client->putBytes('prod/s', '{"a": [], "b": {}}');
        $client->putBytes('base/s', '{"a": {}, "b": [], "c": []}');
        $client->putBytes('base/s/d', '[]');
        $client->putBytes('base/s/e', '{}');
        $settings = ['endpoints' => self::$store->socket(), 'layers' => "{$root}prod/,{$root}base/", 'merge' => $merge];
        $files = ['s' => array_fill_keys(['a', 'b', 'c', 'd', 'e'], ['x' => 1])];
        $this->assertSame($expected, (new ConfigRepository($files, new Source($settings, held: true)))->get('s'));
    }

    public function layers(): iterable
    {
        $document = ['q' => ['host' => 'first']];
        $cases = [
            'a field over a dotted key' => [$document, ['q.host' => 'later'], ['host' => 'first']],
            'a field over a key in a folder' => [$document, ['q/host' => 'later'], ['host' => 'first']],
            'a dot over a slash' => [['q.host' => 'first'], ['q/host' => 'later'], ['host' => 'first']],
            'a key over a field' => [['q/host' => 'first'], ['q' => ['host' => 'later']], ['host' => 'first']],
            'another field' => [$document, ['q/port' => 1], ['host' => 'first', 'port' => 1]],
            'the longer key of one layer' => [
                ['q' => ['port' => 1]],
                ['q' => ['host' => 'field'], 'q/host' => 'key'],
                ['host' => 'key', 'port' => 1],
            ],
            'many keys' => [
                $document,
                ['q/host' => 'later'] + array_fill_keys(preg_filter('/^/', 'q/n/', range(0, 19)), 1),
                ['host' => 'first', 'n' => array_fill(0, 20, 1)],
            ],
        ];
        foreach ($cases as $name => $case) {
            foreach ([[false, false], [false, true], [true, false], [true, true]] as [$fake, $merge]) {
                yield $name . ($fake ? ', fake' : '') . ($merge ? ', merged' : '') => [$fake, $merge, ...$case];
            }
        }
    }

    /** @dataProvider layers */
    public function testTheFirstLayerDecides(bool $fake, bool $merge, array $first, array $later, array $expected): void
    {
        foreach ([['a/', 'c/'], ['b/', 'c/']] as $used) {
            $root = uniqid('/') . '/';
            $settings = $fake ? ['fake' => []] : ['endpoints' => self::$store->socket()];
            $source = new Source($settings + ['layers' => "{$root}a/,{$root}b/,{$root}c/", 'merge' => $merge], true);
            $store = $source->options()['fake_store'] ?? null;
            $client = $fake ? new FakeClient(prefix: $root, store: $store) : self::$store->client($root);
            $write = $client->transaction();
            foreach (array_combine($used, [$first, $later]) as $layer => $values) {
                array_walk($values, fn (mixed $value, string $key) => $write->put($layer . $key, $value));
            }
            $write->commit();
            $this->assertEquals($expected, (new ConfigRepository([], $source))->get('q'));
        }
    }

    /**
     * @testWith [true]
     *           [false]
     */
    public function testOnlyAStoredMemberWithDotsIsFoundWithoutAnEscape(bool $fake): void
    {
        $files = ['ini' => ['a.file' => 1, 'a.both' => 1]];
        $stored = ['ini' => ['a.both' => 1, 'a.b' => ['c' => 2], 'x.y' => 3, 'x' => ['y' => 4]]];
        $config = $this->repository($stored, $fake, $files);
        $names = ['ini.a.file', 'ini.a.both', 'ini.a.b.c', 'ini.x.y', 'ini.a.none'];
        $this->assertSame([null, 1, 2, 4, null], array_values($config->getMany($names)));
    }

    public function testSetWinsOverEveryRevision(): void
    {
        $config = $this->repository(['shop/theme/colour' => 'red', 'shop/hosts' => ['c']]);
        $this->assertSame('red', $config->get('shop.theme.colour'));
        $config->set('shop.theme.colour', 'test');
        $config->push('shop.hosts', 'd');
        $this->source->client()->put('shop/theme', ['font' => 'mono']);
        $this->assertSame(['colour' => 'test', 'font' => 'mono'], $config->get('shop.theme'));
        $this->assertSame(['c', 'd'], $config->get('shop.hosts'));
        $config->set('shop.theme', ['only' => 1]);
        $this->assertSame(['only' => 1], $config->get('shop.theme'));
        $this->assertFalse($config->has('shop.theme.colour'));
    }

    public function testAUnitKeepsItsRevisionInClonesTooAndAScriptFollows(): void
    {
        $config = $this->repository(['a' => 1, 'b' => 1]);
        $this->source->hold(true);
        $this->assertSame(1, $config->get('a'));
        $clone = clone $config;
        $clone->set('mine', 1);
        $this->source->client()->transaction()->put('a', 2)->put('b', 2)->commit();
        $this->assertSame([1, 1, null], [$clone->get('a'), $clone->get('b'), $config->get('mine')]);
        $this->source->hold(false);
        $this->assertSame([2, 2], [$config->get('a'), $clone->get('a')]);
        $this->source->client()->put('a', 3);
        $this->assertSame([3, 3], [$config->get('a'), $clone->get('a')]);
    }

    public function testNamesFromAClientDoNotGrowTheMemory(): void
    {
        $config = $this->repository([]);
        $before = memory_get_usage();
        for ($i = 0; $i < 50_000; $i++) {
            $config->get("name$i.x");
        }
        $this->assertLessThan(1 << 20, memory_get_usage() - $before);
    }

    private function repository(array $stored, bool $fake = false, array $files = self::FILES): ConfigRepository
    {
        $settings = $fake ? ['fake' => []] : ['endpoints' => self::$store->socket()];
        $this->source = new Source($settings + ['prefix' => uniqid('/') . '/'], held: false);
        // A key can hide a field only if it is written before the document, whose name has fewer dots.
        $transactions = [];
        foreach ($stored as $key => $value) {
            $transaction = $transactions[substr_count("$key", '.')] ??= $this->source->client()->transaction();
            $transaction->put((string) $key, $value);
        }
        krsort($transactions);
        array_walk($transactions, fn ($transaction) => $transaction->commit());
        return new ConfigRepository($files, $this->source);
    }
}
