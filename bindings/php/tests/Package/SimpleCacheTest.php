<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Cache\SimpleCache;
use Cfgstore\Client;
use Cfgstore\Fake\FakeClient;
use Cfgstore\Fake\Store as FakeStore;
use Cfgstore\Tests\Support\Scratch;
use Cfgstore\Tests\Support\Store;
use PHPUnit\Framework\TestCase;
use Psr\SimpleCache\InvalidArgumentException;

final class SimpleCacheTest extends TestCase
{
    public static function setUpBeforeClass(): void
    {
        require_once '/usr/share/php/Psr/SimpleCache/autoload.php';
    }

    public function testValuesComeBackFromAStoreAndClearLeavesOtherKeys(): void
    {
        $store = new Store();
        $client = $store->client('/app/');
        $client->put('setting', 1);
        $cache = new SimpleCache($client);
        $values = ['null' => null, 'false' => false, 'a.b' => "\xff\0", '7' => 1.0, 'array' => ['b' => [1]]];

        $this->assertTrue($cache->setMultiple($values, new \DateInterval('PT1H')));
        $this->assertTrue($cache->set('object', new \ArrayObject([1]), PHP_INT_MAX));

        $keys = ['null', 'false', 'a.b', '7', 'array', 'array.b'];
        $found = $cache->getMultiple(new \ArrayIterator($keys), 'none');
        $this->assertSame($values + ['array.b' => 'none'], $found);
        $this->assertTrue($cache->has('null'));
        $this->assertEquals(new \ArrayObject([1]), $cache->get('object'));
        $this->assertLessThanOrEqual(3600, $client->ttl('cache/null') ?? INF);
        $this->assertFalse($cache->set('large', str_repeat('x', 2 << 20)));
        $this->assertFalse($cache->set('closure', fn () => 1));
        $this->assertTrue($cache->deleteMultiple(['7', '7', 'absent']));
        $this->assertFalse($cache->has('7'));
        $this->assertTrue($cache->setMultiple(range(0, 130)));
        $this->assertTrue($cache->clear());
        $this->assertSame(['setting' => 1], $client->all());
        $store->stop();
    }

    public function testItemsWithDotsOrInALaterLayerNeverTouchEachOther(): void
    {
        $store = new Store();
        $kinds = [Client::class => ['endpoints' => $store->socket()]];
        $kinds[FakeClient::class] = ['store' => new FakeStore()];
        foreach ($kinds as $class => $where) {
            (new SimpleCache(new $class(...$where, prefix: '/base/')))->set('user.id', 'later');
            $cache = new SimpleCache(new $class(...$where, layers: ['/prod/', '/base/'], merge: true));
            $read = fn () => array_values($cache->getMultiple(['user', 'user.name', 'user.id']));
            $user = ['name' => 'field', 'id' => 1];

            $this->assertTrue($cache->set('user', $user) && $cache->delete('user.name'));
            $this->assertSame([$user, null, null], $read());
            $this->assertTrue($cache->set('user.name', ['own']));
            $this->assertSame([$user, ['own'], null], $read());
            $this->assertTrue($cache->delete('user'));
            $this->assertSame([null, ['own'], null], $read());
        }
        $store->stop();
    }

    public function testAnItemEndsOnTimeAlthoughItsKeyRemains(): void
    {
        $now = 1000.0;
        $fake = new FakeClient();
        $cache = new SimpleCache($fake, clock: function () use (&$now) {
            return $now;
        });
        $cache->set('k', 1, 600);

        $now += 599.9;
        $this->assertTrue($cache->has('k'));
        $now += 0.2;
        $this->assertSame([false, true], [$cache->has('k'), $fake->has('cache/k')]);
        $this->assertTrue($cache->set('k', 1, 0));
        $this->assertSame([], $fake->all());
    }

    public function testTheFakesClockEndsAnItem(): void
    {
        $cache = new SimpleCache($fake = new FakeClient());
        $cache->set('k', 1, 1);
        $fake->advance(1.01);
        $this->assertFalse($cache->has('k'));
    }

    public function testNumericKeysGiveAnArrayWhoseKeysAreAcceptedBack(): void
    {
        $cache = new SimpleCache(new FakeClient());
        $found = $cache->getMultiple(['123', 'a', '-1'], 'none');
        $this->assertSame([123 => 'none', 'a' => 'none', -1 => 'none'], $found);
        foreach ($found as $key => $value) {
            $this->assertTrue($cache->set($key, $value) && $cache->has($key));
            $this->assertSame([$value, $value], [$cache->get($key), $cache->get("$key")]);
        }
        $this->assertSame($found, $cache->getMultiple(array_keys($found)));
        $this->assertTrue($cache->delete(123) && $cache->deleteMultiple([-1]));
        $this->assertFalse($cache->has('123') || $cache->has('-1'));
    }

    public function testForeignBytesAndForbiddenClassesAreMisses(): void
    {
        $fake = new FakeClient(['cache/json' => ['a' => 1]]);
        $fake->putBytes('cache/cut', 'never a:1:{');
        $cache = new SimpleCache($fake, allowedClasses: false);
        $cache->set('object', new \ArrayObject());

        $this->assertSame([0, 0, 0], array_values($cache->getMultiple(['json', 'cut', 'object'], 0)));
    }

    public function testWithoutAStoreItMissesAndReturnsFalse(): void
    {
        $cache = new SimpleCache(new Client(endpoints: 'unix://' . Scratch::folder() . '/none.sock', timeout: 0.1));

        $this->assertSame('default', $cache->get('k', 'default'));
        $this->assertSame([false, false, false], [$cache->set('k', 1), $cache->delete('k'), $cache->clear()]);
    }

    public function testInvalidArgumentsChangeNothing(): void
    {
        $fake = new FakeClient();
        $cache = new SimpleCache($fake);
        $calls = [
            fn () => new SimpleCache($fake, ''),
            fn () => $cache->set('k', 1, '60'),
            fn () => $cache->getMultiple('k'),
            fn () => $cache->setMultiple(['valid' => 1, 'in:valid' => 2]),
        ];
        foreach (['', 5.5, null, str_repeat('k', 1025), ...str_split('{}()/\\@:')] as $key) {
            array_push($calls, fn () => $cache->get($key), fn () => $cache->set($key, 1));
            $calls[] = fn () => $cache->delete($key);
        }
        foreach ($calls as $index => $call) {
            try {
                $call();
                $this->fail("call $index was accepted");
            } catch (InvalidArgumentException) {
                $this->assertSame([], $fake->all());
            }
        }
    }

    public function testAnItemWithoutAnEndLeavesNoHistoryAndAReadMovesNoRevision(): void
    {
        $store = new Store();
        $client = $store->client('/app/');
        $cache = new SimpleCache($client);
        $cache->set('token', 'secret');
        $cache->delete('token');
        $this->assertSame([], $client->history('cache/token'));

        $client->pin();
        $store->cfgctl('put', '/app/cache/done', 'never b:1;');
        $this->assertFalse($cache->has('done'));
        $client->sync();
        $this->assertTrue($cache->has('done'));
        $client->unpin();
        $store->stop();
    }
}
