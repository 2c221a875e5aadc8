<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony\Stores;

use Cfgstore\Connection;
use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\Fake\FakeClient;
use Cfgstore\Symfony\Lock\SemaphoreStore;
use Cfgstore\Tests\Support\Wait;
use Symfony\Component\Semaphore\Exception\SemaphoreExpiredException;
use Symfony\Component\Semaphore\Key;
use Symfony\Component\Semaphore\PersistingStoreInterface;
use Symfony\Component\Semaphore\SemaphoreFactory;
use Symfony\Component\Semaphore\Tests\Store as Symfony;

require_once __DIR__ . '/symfony-tests.php';

final class SemaphoreStoreTest extends Symfony\AbstractStoreTestCase
{
    use OnAStore;

    protected function getStore(): PersistingStoreInterface
    {
        return new SemaphoreStore($this->client);
    }

    /** Symfony's test also expects the words of its Redis store: "the script returns a positive number". */
    public function testPutOffExpirationWhenSaveHasNotBeenCalled(): void
    {
        $this->expectException(SemaphoreExpiredException::class);
        $this->getStore()->putOffExpiration(new Key('a', 4, 2), 20);
    }

    public function testWeightsAddUpAndEndWithTheirOwnTtl(): void
    {
        $factory = new SemaphoreFactory($this->getStore());
        $create = fn (int $weight) => $factory->createSemaphore('a', 5, $weight, 600);
        [$short, $long, $tooHeavy, $light] = array_map($create, [3, 1, 2, 1]);
        $this->assertSame([true, true, false, true], array_map(
            fn ($semaphore) => $semaphore->acquire(),
            [$short, $long, $tooHeavy, $light],
        ));
        $short->refresh(0.5);
        Wait::until('the expiry', $tooHeavy->acquire(...));
        $this->assertSame([false, true], [$short->isAcquired(), $long->isAcquired()]);
    }

    public function testALongTtlIsTenYears(): void
    {
        $store = new SemaphoreStore($fake = new FakeClient());
        $store->save($key = new Key('a', 1), 1e12);
        $store->putOffExpiration($key, 1e12);
        $this->assertCount(1, $claims = array_keys($fake->all()));
        $this->assertEqualsWithDelta(Connection::LONGEST_TTL_SECS, $fake->ttl($claims[0]), 600);
    }

    public function testPollingAFullSemaphoreWritesNothing(): void
    {
        $factory = new SemaphoreFactory($this->getStore());
        $holder = $factory->createSemaphore('a', 1);
        $holder->acquire();
        $this->assertFalse($factory->createSemaphore('a', 1)->acquire());
        $claim = $this->client->entry(array_key_first($this->client->all()));
        $this->assertSame([], iterator_to_array($this->client->watch('', 0.2, $claim->revision + 1)));
    }

    public function testAClaimThatWasNeverAdmittedIsNotHeld(): void
    {
        $store = $this->getStore();
        $store->save(new Key('a', 1), 600);
        $late = new Key('a', 1);
        $late->setState(SemaphoreStore::class, 'late');
        $this->client->put('symfony/semaphores/a/late', 1, ttl: 600);
        $this->assertFalse($store->exists($late));
        $this->expectException(SemaphoreExpiredException::class);
        $store->putOffExpiration($late, 600);
    }

    public function testAnyStringIsAResource(): void
    {
        $factory = new SemaphoreFactory($this->getStore());
        $all = array_map(fn ($name) => $factory->createSemaphore($name, 1), array_reverse(self::oddResources()));
        $this->assertNotContains(false, array_map(fn ($semaphore) => $semaphore->acquire(), $all));
    }

    public function testATtlOutOfRangeChangesNothing(): void
    {
        try {
            $this->getStore()->save(new Key('a', 1), -1);
            $this->fail('The TTL is out of range.');
        } catch (InvalidArgumentException) {
            $this->assertSame([], $this->client->all());
        }
    }
}
