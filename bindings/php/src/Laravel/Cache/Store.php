<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Cache;

use Cfgstore\Connection;
use Cfgstore\Exception\ConflictException;
use Cfgstore\Exception\KeyNotFoundException;
use Cfgstore\Exception\TypeException;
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
 */
final class Store implements StoreContract, LockProvider
{
    use RetrievesMultipleKeys;

    private const VALUES = 'laravel-cache';
    private const LOCKS = 'locks';
    private const MAX_WRITES = 128;
    private const MAX_ATTEMPTS = 1000;

    /** @param bool|list<class-string> $classes The classes that may be unserialized. */
    public function __construct(
        private readonly Source $source,
        private readonly string $prefix = '',
        private readonly bool|array $classes = true,
    ) {
    }

    /** Laravel means "for ever" by 0, and accepts times that are longer than the store's limit. */
    public static function ttl(int|float $seconds): float
    {
        return min($seconds > 0 ? $seconds : INF, Connection::LONGEST_TTL_SECS);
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
        $state = $this->source->state();
        // A job may be waiting for another process to write the value. config() has a view, which this does not move.
        $state->refresh();
        $bytes = $state->getBytes($this->key($key), null);
        return $bytes === null ? null : $this->decode($bytes);
    }

    public function put($key, #[\SensitiveParameter] $value, $seconds): bool
    {
        $this->source->state()->putBytes($this->key($key), self::encode($value), ttl: self::ttl($seconds));
        return true;
    }

    public function add($key, #[\SensitiveParameter] $value, $seconds): bool
    {
        try {
            $this->source->state()->putBytes($this->key($key), self::encode($value), 0, ttl: self::ttl($seconds));
            return true;
        } catch (ConflictException) {
            return false;
        }
    }

    public function forever($key, #[\SensitiveParameter] $value): bool
    {
        return $this->put($key, $value, 0);
    }

    public function touch($key, $seconds): bool
    {
        try {
            $this->source->state()->expire($this->key($key), self::ttl($seconds));
            return true;
        } catch (KeyNotFoundException) {
            return false;
        }
    }

    public function increment($key, $value = 1): int
    {
        for ($attempt = 1;; $attempt++) {
            try {
                return $this->tryToAdd($this->key($key), (int) $value);
            } catch (ConflictException | KeyNotFoundException $error) {
                if ($attempt === self::MAX_ATTEMPTS) {
                    throw $error;
                }
                $this->source->state()->sync();
            }
        }
    }

    public function decrement($key, $value = 1): int
    {
        return $this->increment($key, -$value);
    }

    public function forget($key): bool
    {
        $this->source->state()->delete($this->key($key));
        return true;
    }

    /** Deletes the cached values, and leaves the locks. */
    public function flush(): bool
    {
        $state = $this->source->state();
        $state->sync();
        foreach (array_chunk(array_keys($state->all($this->key(''))), self::MAX_WRITES) as $keys) {
            $transaction = $state->transaction();
            foreach ($keys as $key) {
                $transaction->delete($key);
            }
            $transaction->commit();
        }
        return true;
    }

    public function getPrefix(): string
    {
        return $this->prefix;
    }

    private function tryToAdd(string $key, int $amount): int
    {
        $state = $this->source->state();
        $view = $state->view();
        $bytes = $view->getBytes($key, null);
        if ($bytes === null) {
            $state->put($key, $amount, ifRevision: 0, ttl: Connection::LONGEST_TTL_SECS);
            return $amount;
        }
        $old = $this->decode($bytes);
        if (!is_numeric($old)) {
            throw new TypeException("The cached value $key cannot be incremented, because it is not a number.");
        }
        // Unlike put(), set() keeps the time at which the key expires.
        $state->set($key, $sum = (int) $old + $amount, ifRevision: $view->entry($key)->revision);
        return $sum;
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
