<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony\Stores;

use Cfgstore\Symfony\Lock\ExpiringLockStore;
use Cfgstore\Symfony\Lock\LockStore;
use Cfgstore\Symfony\Lock\SemaphoreStore;
use Cfgstore\Tests\Support\LosingLocks;
use Cfgstore\Tests\Support\Wait;
use PHPUnit\Framework\TestCase;
use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Semaphore\SemaphoreFactory;

require_once __DIR__ . '/symfony-tests.php';

/** Symfony's locks and semaphores keep Symfony's rules, whatever becomes of a program's own locks. */
final class FenceTest extends TestCase
{
    use LosingLocks;

    /** @dataProvider clients */
    public function testALockOfSymfonyEndsWithItsObject(bool $isFake): void
    {
        $locks = new LockFactory(new LockStore($this->open($isFake)));
        foreach ([true, false] as $autoRelease) {
            $lock = $locks->createLock('export', autoRelease: $autoRelease);
            $this->assertTrue($lock->acquire(blocking: true));
            $this->assertFalse($locks->createLock('export')->acquire());
            unset($lock);
        }

        $this->assertTrue($locks->createLock('export')->acquire(blocking: true));
        $this->assertTrue($this->client->lock('own')->isHeld());
    }

    /** @dataProvider clients */
    public function testALostLockOfSymfonyFencesNothingAndCanBeAcquiredAgain(bool $isFake): void
    {
        $lock = (new LockFactory(new LockStore($this->open($isFake))))->createLock('export');
        $lock->acquire();
        $this->loseLocks();

        $this->assertFalse($this->isFenced());
        Wait::until('the loss', fn () => !$lock->isAcquired());
        $this->assertTrue($lock->acquire(blocking: true));
    }

    /** @dataProvider clients */
    public function testAllStoresWorkAfterAProgramHasLostALockAndDroppedAnother(bool $isFake): void
    {
        $client = $this->open($isFake);
        $lost = $client->lock('lost', ttl: 3600);
        $this->loseLocks();
        $client->lock('dropped');
        $this->assertTrue($this->isFenced());

        $locks = [
            (new LockFactory(new LockStore($client)))->createLock('a'),
            (new LockFactory(new ExpiringLockStore($client)))->createLock('a'),
            (new SemaphoreFactory(new SemaphoreStore($client)))->createSemaphore('a', 1),
        ];
        foreach ($locks as $lock) {
            $this->assertTrue($lock->acquire());
            $lock->refresh();
            $lock->release();
            $this->assertFalse($lock->isAcquired());
        }
    }
}
