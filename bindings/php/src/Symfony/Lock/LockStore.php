<?php

declare(strict_types=1);

namespace Cfgstore\Symfony\Lock;

use Cfgstore\Exception\LockBusyException;
use Cfgstore\LockInterface;
use Symfony\Component\Lock\BlockingSharedLockStoreInterface;
use Symfony\Component\Lock\BlockingStoreInterface;
use Symfony\Component\Lock\Exception\LockConflictedException;
use Symfony\Component\Lock\Key;

/**
 * Exclusive and shared locks that belong to their process. The host's agent keeps them alive, so Symfony's TTL does not
 * apply. An exclusive lock is the write side of a reader-writer lock, because it must exclude readers.
 *
 * A holder can switch between reading and writing. If two readers both wait to become writers, one gets a
 * LockConflictedException. Releasing a lock that was lost throws LockReleasingException. The Key cannot be serialised.
 */
final class LockStore extends Store implements BlockingStoreInterface, BlockingSharedLockStoreInterface
{
    public function save(Key $key): void
    {
        $this->acquire($key, exclusive: true, wait: 0.0);
    }

    public function waitAndSave(Key $key): void
    {
        $this->acquire($key, exclusive: true, wait: INF);
    }

    public function saveRead(Key $key): void
    {
        $this->acquire($key, exclusive: false, wait: 0.0);
    }

    public function waitAndSaveRead(Key $key): void
    {
        $this->acquire($key, exclusive: false, wait: INF);
    }

    public function putOffExpiration(Key $key, float $ttl): void
    {
        if (!$this->exists($key)) {
            throw new LockConflictedException("The lock \"$key\" is not held. Acquire it again.");
        }
    }

    public function exists(Key $key): bool
    {
        return self::handle($key)?->isHeld() ?? false;
    }

    public function delete(Key $key): void
    {
        $lock = self::handle($key);
        $key->removeState(self::class);
        $lock?->release();
    }

    private function acquire(Key $key, bool $exclusive, float $wait): void
    {
        try {
            if ($this->exists($key)) {
                $exclusive ? self::handle($key)->upgrade($wait) : self::handle($key)->downgrade();

                return;
            }
            // A lock that counts as lost can still be in the store, ahead of the new one.
            $key->removeState(self::class);
            $name = 'symfony/' . self::name($key);
            $key->setState(self::class, $exclusive
                ? $this->client()->writeLock($name, wait: $wait)
                : $this->client()->readLock($name, wait: $wait));
            $key->markUnserializable();
        } catch (LockBusyException $busy) {
            throw new LockConflictedException($busy->getMessage(), 0, $busy);
        }
    }

    private static function handle(Key $key): ?LockInterface
    {
        return $key->hasState(self::class) ? $key->getState(self::class) : null;
    }
}
