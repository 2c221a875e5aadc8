<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Laravel;

use Cfgstore\Connection;
use Cfgstore\Fake\FakeClient;
use Cfgstore\Laravel\Cache\Store as CacheStore;
use Cfgstore\Laravel\Source;
use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Store;
use Cfgstore\Tests\Support\Wait;
use Illuminate\Cache\RateLimiter;
use Illuminate\Cache\Repository;
use Illuminate\Cache\TaggedCache;
use Illuminate\Cache\TagSet;
use PHPUnit\Framework\TestCase;

/** Items end on time, although the store deletes their keys later. */
final class ExpiryTest extends TestCase
{
    private FakeClient $state;
    private CacheStore $store;
    private Repository $cache;

    protected function setUp(): void
    {
        require_once 'Illuminate/autoload.php';
        $source = new Source(['fake' => []], held: false);
        $this->state = $source->state();
        $this->cache = new Repository($this->store = new CacheStore($source));
    }

    public function testItemsAndLocksWithDotsNeverTouchEachOther(): void
    {
        $host = new Store();
        $real = new CacheStore(new Source(['endpoints' => $host->socket(), 'prefix' => '/shop/'], held: false));
        foreach ([$this->store, $real] as $store) {
            $user = ['name' => 'field', 'visits' => 5];
            $store->put('user', $user, 3600);
            $store->forget('user.name');
            $this->assertNull($store->get('user.name'));
            $this->assertTrue($store->add('user.name', ['own'], 3600));
            $this->assertSame(1, $store->increment('user.visits'));
            $this->assertSame([$user, ['own']], array_values($store->many(['user', 'user.name'])));

            $this->assertTrue($store->lock('user', 3600, '{"name":"me"}')->get());
            $this->assertTrue($store->lock('user.name', 3600, 'me')->get());
            $store->lock('user.name')->forceRelease();
            $this->assertFalse($store->lock('user', 3600)->get());
        }
        $host->stop();
    }

    public function testNoMethodSeesAnItemAfterItsEnd(): void
    {
        $tagged = new TaggedCache($this->store, new TagSet($this->store, ['t']));
        $tagged->put('a', 5, 1);
        $this->cache->putMany(array_fill_keys(['get', 'add', 'count', 'touch', 'remember'], 5), 1);
        $this->cache->increment('get');
        $this->state->advance(1);

        $this->assertSame([null, ['get' => null]], [$tagged->get('a'), $this->cache->many(['get'])]);
        $this->assertSame([true, 6], [$this->cache->add('add', 6, 600), $this->cache->get('add')]);
        $this->assertSame([1, 1], [$this->cache->increment('count'), $this->cache->get('count')]);
        $this->assertSame([false, null], [$this->store->touch('touch', 600), $this->cache->get('touch')]);
        $this->assertSame(7, $this->cache->remember('remember', 600, fn () => 7));
    }

    public function testACounterKeepsItsEndAndOtherWritesReplaceIt(): void
    {
        foreach (['count', 'touch', 'forever'] as $key) {
            $this->store->put($key, 5, 600.1);
        }
        $this->cache->increment('count');
        $this->store->touch('touch', '9000');
        $this->cache->forever('forever', 6);
        $this->state->advance(600.1);
        $this->assertSame([null, 5, 6], array_values($this->cache->many(['count', 'touch', 'forever'])));
    }

    public function testALimitPerSecondLastsOneSecond(): void
    {
        $limiter = new RateLimiter($this->cache);
        for ($call = 0; $call < 40; $call++) {
            $this->assertFalse($limiter->tooManyAttempts('client', 5), "call $call");
            $limiter->hit('client', 1);
            $this->state->advance(0.25);
        }
    }

    public function testALockLastsUntilTheStoreEndsIt(): void
    {
        ($first = $this->store->lock('l', 1))->get();
        $this->state->advance(1);
        $this->assertFalse($this->store->lock('l', 600)->get());
        $this->state->advance(1);
        $this->assertSame([false, true], [$first->refresh(600), ($second = $this->store->lock('l', 600))->get()]);
        $this->assertSame([false, true, []], [$first->release(), $second->release(), $this->state->all()]);
    }

    /** The calls of the client are those of the package's first release. */
    public function testHostsWithAnEarlierPackageShareItemsAndLocks(): void
    {
        $this->store->put('text', 'new', 600.1);
        $this->store->put('count', 1, 600.1);
        $this->store->put('again', 1, 600.1);
        $this->store->lock('l', 600.1, 'me')->get();
        $this->assertSame(
            [serialize('new'), '1', '"me"'],
            array_map($this->state->getBytes(...), ['laravel-cache/text', 'laravel-cache/count', 'locks/l']),
        );

        $this->state->putBytes('laravel-cache/text', serialize('old'), ttl: 9000);
        $this->state->set('laravel-cache/count', 2);
        $this->state->delete('laravel-cache/again');
        $this->state->putBytes('laravel-cache/again', '3', 0, ttl: 9000);
        $this->state->put('locks/l', 'me', ttl: 9000);
        $this->state->advance(600.1);
        $this->assertSame(['old', null, 3], array_values($this->cache->many(['text', 'count', 'again'])));
        $this->assertFalse($this->store->lock('l')->get());
    }

    public function testALongTimeIsTenYears(): void
    {
        $this->store->put('long', 1, PHP_INT_MAX);
        $this->store->put('nearly', 1, Connection::LONGEST_TTL_SECS - 1);
        $this->store->lock('l', PHP_INT_MAX)->get();
        foreach (['laravel-cache/long', 'laravel-cache/nearly', 'locks/l'] as $key) {
            $this->assertEqualsWithDelta(Connection::LONGEST_TTL_SECS, $this->state->ttl($key), 600);
        }
    }

    public function testAnItemEndsWhileOnlyTheMirrorAnswers(): void
    {
        $host = new Store();
        $host->socket();
        $start = fn (string $code) => Php::code('require "Illuminate/autoload.php";
            $source = new Cfgstore\Laravel\Source([], false);
            $cache = new Illuminate\Cache\Repository(new Cfgstore\Laravel\Cache\Store($source));
            ' . $code, $host->env(autostart: false))->succeed();
        $written = (float) $start('$cache->put("long", 1, 600); $cache->put("code", 2, 2); echo microtime(true);');
        $host->stop();
        Wait::until('the end', fn () => microtime(true) > $written + 2);
        $this->assertSame('{"long":1,"code":null}', $start('echo json_encode($cache->many(["long", "code"]));'));
    }
}
