<?php

declare(strict_types=1);

namespace Cfgstore\Symfony\Lock;

use Cfgstore\OwnedLock;
use Symfony\Component\Lock\Exception\LockConflictedException;
use Symfony\Component\Lock\Key;
use Symfony\Component\Lock\PersistingStoreInterface;
use Symfony\Component\Lock\Store\ExpiringStoreTrait;

/**
 * Exclusive locks that outlive their process and end with their TTL. Whoever has the serialised Key holds the lock.
 *
 * A blocking acquire() polls, and acquireRead() is exclusive.
 */
final class ExpiringLockStore extends Store implements PersistingStoreInterface
{
    use ExpiringStoreTrait;

    /** Symfony passes a lock's TTL only after save(). Its own stores use the same time until then. */
    private const INITIAL_TTL_SECS = 300.0;

    /** @var array{string, float}|null The owner and the start of a save() that nothing has followed yet. */
    private ?array $saved = null;

    public function save(Key $key): void
    {
        $key->reduceLifetime(self::INITIAL_TTL_SECS);
        $lock = $this->lock($key);
        [$owner, $began] = [self::owner($key), microtime(true)];
        if (!$lock->acquire($owner, self::INITIAL_TTL_SECS) && !$lock->prolong($owner, self::INITIAL_TTL_SECS)) {
            throw new LockConflictedException("The lock \"$key\" has another holder.");
        }
        $this->saved = [$owner, $began];
        $this->checkNotExpired($key);
    }

    public function putOffExpiration(Key $key, float $ttl): void
    {
        [$owner, $began] = $this->saved ?? [null, 0.0];
        [$this->saved, $age] = [null, abs(microtime(true) - $began)];
        // acquire() ends here, by default with the TTL that it has just written.
        if ($ttl === self::INITIAL_TTL_SECS && $owner === self::owner($key) && $age < 1.0 && $this->exists($key)) {
            $key->reduceLifetime($ttl - abs(microtime(true) - $began));

            return;
        }
        $key->reduceLifetime($ttl);
        if (!$this->lock($key)->prolong(self::owner($key), $ttl)) {
            throw new LockConflictedException("The lock \"$key\" is not held. Acquire it again.");
        }
        $this->checkNotExpired($key);
    }

    public function exists(Key $key): bool
    {
        return $this->lock($key)->owner() === self::owner($key);
    }

    public function delete(Key $key): void
    {
        $this->lock($key)->release(self::owner($key));
    }

    private function lock(Key $key): OwnedLock
    {
        return new OwnedLock($this->client(), 'symfony/locks/' . self::name($key));
    }
}
