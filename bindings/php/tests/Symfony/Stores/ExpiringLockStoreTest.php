<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony\Stores;

use Cfgstore\Connection;
use Cfgstore\Symfony\Lock\ExpiringLockStore;
use Cfgstore\Tests\Support\Wait;
use Symfony\Component\Lock\Exception\LockAcquiringException;
use Symfony\Component\Lock\Exception\LockConflictedException;
use Symfony\Component\Lock\Exception\LockExpiredException;
use Symfony\Component\Lock\Key;
use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\PersistingStoreInterface;
use Symfony\Component\Lock\Tests\Store as Symfony;

require_once __DIR__ . '/symfony-tests.php';

/**
 * Three of Symfony's tests are replaced. Two expect a lock to be gone after a fixed sleep, but the store rounds a TTL
 * up to at least 2 s and may be late. The third needs a write to take less than a second.
 */
final class ExpiringLockStoreTest extends Symfony\AbstractStoreTestCase
{
    use OnAStore;
    use Symfony\ExpiringStoreTestTrait;

    protected function getStore(): PersistingStoreInterface
    {
        return new ExpiringLockStore($this->client);
    }

    protected function getClockDelay(): int
    {
        return 1_000_000;
    }

    public function testExpiration(): void
    {
        $store = $this->getStore();
        [$first, $second] = [new Key('a'), new Key('a')];
        $store->save($first);
        try {
            $store->putOffExpiration($first, 2.0);
        } catch (LockExpiredException) {
            // On a busy machine, the write itself can take that long.
        }
        Wait::until('the expiry', fn () => !$store->exists($first));

        $store->save($second);
        $store->delete($first);
        $this->assertTrue($store->exists($second), 'The former holder cannot release its successor.');
        $this->expectException(LockConflictedException::class);
        $store->putOffExpiration($first, 60);
    }

    public function testRefreshLock(): void
    {
        $lock = (new LockFactory($this->getStore()))->createLock('a', 600);
        $lock->acquire();
        $this->assertEqualsWithDelta(500, $this->client->ttl('symfony/locks/a'), 101);
        $lock->refresh(6000);
        $this->assertGreaterThan(5000, $this->client->ttl('symfony/locks/a'));
    }

    public function testSetExpiration(): void
    {
        $store = $this->getStore();
        $store->save($key = new Key('a'));
        $store->putOffExpiration($key, 200);
        $this->assertEqualsWithDelta(100, $key->getRemainingLifetime(), 100);
    }

    public function testAnyStringIsAResource(): void
    {
        $factory = new LockFactory($this->getStore());
        $locks = array_map($factory->createLock(...), self::oddResources());
        $this->assertNotContains(false, array_map(fn ($lock) => $lock->acquire(), $locks));
    }

    public function testALongTtlIsTenYears(): void
    {
        $lock = (new LockFactory($this->getStore()))->createLock('a', 1e12);
        $this->assertTrue($lock->acquire());
        $this->assertEqualsWithDelta(Connection::LONGEST_TTL_SECS, $this->client->ttl('symfony/locks/a'), 600);
    }

    public function testATtlOutOfRangeChangesNothing(): void
    {
        $lock = (new LockFactory($this->getStore()))->createLock('a', 600);
        $lock->acquire();
        $revision = $this->client->entry('symfony/locks/a')->revision;
        try {
            $lock->refresh(-1);
            $this->fail('The TTL is out of range.');
        } catch (LockAcquiringException $error) {
            $this->assertInstanceOf(\Cfgstore\Exception\InvalidArgumentException::class, $error->getPrevious());
        }
        $this->assertSame($revision, $this->client->entry('symfony/locks/a')->revision);
    }
}
