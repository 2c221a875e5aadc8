<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Cache;

use Cfgstore\Deletion;
use Cfgstore\Exception\TypeException;
use Cfgstore\ExpiringKey;
use Cfgstore\Laravel\Source;
use Cfgstore\OwnedLock;
use Illuminate\Cache\RetrievesMultipleKeys;
use Illuminate\Contracts\Cache\LockProvider;
use Illuminate\Contracts\Cache\Store as StoreContract;

/**
 * The cache driver `cfgstore`. The scheduler of Laravel 8 to 10 builds its mutexes on add() and not on locks, and rate
 * limits need increment(), so both are atomic across hosts. PSR-16 has neither, so this does not use SimpleCache.
 *
 * The parameters have no types, because those of the contracts have none.
 *
 * A lock is a key that expires, and its owner can release it on any host. get() reads the newest copy on this host,
 * which moves the reads of the facade and of other clients forward, but not those of config(). The store's `prefix`, or
 * else `cache.prefix`, separates its values and locks from those of other stores.
 *
 * The class is not final, because the service provider adds the contract CanFlushLocks where Laravel has it.
 */
class Store implements StoreContract, LockProvider
{
    use RetrievesMultipleKeys;

    private const VALUES = 'laravel-cache';
    private const LOCKS = 'locks';

    /** @param bool|list<class-string> $classes The classes that may be unserialized. */
    public function __construct(
        private readonly Source $source,
        private readonly string $prefix = '',
        private readonly bool|array $classes = true,
    ) {
    }

    /** Laravel means "for ever" by 0. Version 8 passes on a time from the environment as a string. */
    public static function ttl(int|float|string $seconds): float
    {
        return ExpiringKey::ttl($seconds > 0 ? (float) $seconds : null);
    }

    public function lock($name, $seconds = 0, $owner = null): Lock
    {
        $lock = new OwnedLock($this->source->state(), $this->key($name, self::LOCKS));
        return new Lock($lock, (string) $name, $seconds + 0, $owner === null ? null : (string) $owner);
    }

    public function restoreLock($name, $owner): Lock
    {
        return $this->lock($name, 0, $owner);
    }

    public function get($key): mixed
    {
        // A job may be waiting for another process to write the value. config() has a view, which this does not move.
        $this->source->state()->refresh();
        $bytes = $this->item($key)->bytes();
        return $bytes === null ? null : $this->decode($bytes);
    }

    public function put($key, #[\SensitiveParameter] $value, $seconds): bool
    {
        return $this->item($key)->put(self::encode($value), self::ttl($seconds));
    }

    public function add($key, #[\SensitiveParameter] $value, $seconds): bool
    {
        $item = $this->item($key);
        return $item->change(static fn (#[\SensitiveParameter] ?string $old, int $revision): bool
            => $old === null && $item->put(self::encode($value), self::ttl($seconds), $revision));
    }

    public function forever($key, #[\SensitiveParameter] $value): bool
    {
        return $this->put($key, $value, 0);
    }

    public function touch($key, $seconds): bool
    {
        $item = $this->item($key);
        return $item->change(static fn (#[\SensitiveParameter] ?string $bytes, int $revision): bool
            => $bytes !== null && $item->put($bytes, self::ttl($seconds), $revision));
    }

    public function increment($key, $value = 1): int
    {
        $item = $this->item($key);
        return $item->change(function (#[\SensitiveParameter] ?string $bytes, int $revision) use ($item, $key, $value) {
            if (($sum = $item->tryIncrement((int) $value)) !== null) {
                return $sum;
            }
            $old = $bytes === null ? 0 : $this->decode($bytes);
            if (!is_numeric($old)) {
                throw new TypeException("The cached value {$this->key($key)} is not a number, and cannot be counted.");
            }
            $sum = (int) $old + (int) $value;
            // Unlike put(), set() keeps the time at which the key expires.
            $bytes === null
                ? $item->put((string) $sum, null, $revision)
                : $this->source->state()->set($this->key($key), $sum, ifRevision: $revision);
            return $sum;
        });
    }

    public function decrement($key, $value = 1): int
    {
        return $this->increment($key, -$value);
    }

    public function forget($key): bool
    {
        return $this->item($key)->delete();
    }

    /** Deletes the cached values, and leaves the locks. */
    public function flush(): bool
    {
        // A value sorts before its end, so it is never left without it.
        Deletion::ofPrefix($this->source->state(), $this->key(''));
        return true;
    }

    /** Deletes this store's locks, whoever owns them, and leaves the cached values. */
    public function flushLocks(): bool
    {
        $state = $this->source->state();
        $folder = $this->key('', self::LOCKS);
        // This host's copy may lack a lock that another host has just taken.
        $state->sync();
        // The name of a lock is escaped, so a key in a subfolder belongs to somebody else.
        $isLock = static fn (string $key): bool => !str_contains(substr($key, strlen($folder)), '/');
        Deletion::ofKeys($state, array_filter(array_keys($state->all($folder)), $isLock));
        return true;
    }

    public function hasSeparateLockStore(): bool
    {
        return true;
    }

    public function getPrefix(): string
    {
        return $this->prefix;
    }

    private function item(mixed $name): ExpiringKey
    {
        return new ExpiringKey($this->source->state(), $this->key($name));
    }

    /** Each prefix has a folder of its own, so that flush() of `t1` spares `t10`. */
    private function key(mixed $name, string $kind = self::VALUES): string
    {
        return $kind . ($this->prefix === '' ? '' : ':' . self::escape($this->prefix)) . '/' . self::escape($name);
    }

    /** A name may be any bytes. Dots are encoded too, because the client would take them for a path. */
    private static function escape(mixed $name): string
    {
        return strtr(rawurlencode((string) $name), ['.' => '%2E', '%3A' => ':']);
    }

    private static function encode(#[\SensitiveParameter] mixed $value): string
    {
        return is_int($value) ? (string) $value : serialize($value);
    }

    private function decode(#[\SensitiveParameter] string $bytes): mixed
    {
        return is_numeric($bytes) ? (int) $bytes : unserialize($bytes, ['allowed_classes' => $this->classes]);
    }
}
