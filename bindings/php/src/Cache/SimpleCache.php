<?php

declare(strict_types=1);

namespace Cfgstore\Cache;

use Cfgstore\ClientInterface;
use Cfgstore\Deletion;
use Cfgstore\Exception\ExceptionInterface;
use Cfgstore\ExpiringKey;
use Psr\SimpleCache\CacheInterface;

/**
 * A PSR-16 cache for a few small values that all hosts share and that rarely change. Each write is replicated to the
 * members' disks and to the memory of every host.
 *
 * Values are stored with serialize(), so whoever may write below the prefix can make readers create objects of any
 * class in `$allowedClasses`. As PSR-16 demands, an error of the store is a miss or the result false.
 *
 * The parameters have no types, because version 1 of the interface has none.
 *
 * A key has at most 1,024 bytes, and a value 1.5 MiB. Items use the store's quota. A read does not move the request's
 * revision, so a loop that waits for an item must call the client's refresh().
 */
final class SimpleCache implements CacheInterface
{
    private const MAX_KEY_BYTES = 1024;

    private readonly ClientInterface $client;
    private readonly \Closure $clock;

    /**
     * @param string                  $prefix         Follows the client's prefix, and ends in a separator such as a
     *                                                slash. clear() deletes all keys below it.
     * @param bool|list<class-string> $allowedClasses See unserialize().
     * @param (\Closure(): float)|null $clock         Returns the Unix time in seconds.
     */
    public function __construct(
        ClientInterface $client,
        string $prefix = 'cache/',
        private readonly bool|array $allowedClasses = true,
        ?\Closure $clock = null,
    ) {
        if ($prefix === '') {
            throw new InvalidArgumentException('The cache needs a prefix, or clear() would delete all keys.');
        }
        $this->client = $client->withPrefix($prefix);
        $this->clock = $clock ?? static fn (): float => ExpiringKey::now($client);
    }

    public function get(mixed $key, #[\SensitiveParameter] mixed $default = null): mixed
    {
        return ($this->find(self::key($key)) ?: [$default])[0];
    }

    public function has(mixed $key): bool
    {
        return $this->find(self::key($key)) !== [];
    }

    public function set(mixed $key, #[\SensitiveParameter] mixed $value, mixed $ttl = null): bool
    {
        return $this->setMultiple([self::key($key) => $value], $ttl);
    }

    public function delete(mixed $key): bool
    {
        return $this->deleteMultiple([$key]);
    }

    public function clear(): bool
    {
        return self::succeeds(fn () => Deletion::ofPrefix($this->client, ''));
    }

    /** @return array<mixed> PHP turns a key such as '123' into an integer, so all methods accept integers. */
    public function getMultiple(mixed $keys, #[\SensitiveParameter] mixed $default = null): iterable
    {
        $keys = self::keys($keys);
        return array_combine($keys, array_map(fn (string $key): mixed => $this->get($key, $default), $keys));
    }

    public function setMultiple(#[\SensitiveParameter] mixed $values, mixed $ttl = null): bool
    {
        $seconds = $this->seconds($ttl);
        $items = [];
        foreach (self::iterable($values) as $key => $value) {
            $items[self::key($key)] = $value;
        }
        if ($seconds !== null && $seconds <= 0) {
            return $this->deleteMultiple(array_keys($items));
        }
        $isStored = true;
        foreach ($items as $key => $value) {
            $isStored = $this->store((string) $key, $value, $seconds) && $isStored;
        }
        return $isStored;
    }

    public function deleteMultiple(mixed $keys): bool
    {
        $keys = self::keys($keys);
        return self::succeeds(fn () => Deletion::ofKeys($this->client, $keys));
    }

    private function store(string $key, #[\SensitiveParameter] mixed $value, ?int $seconds): bool
    {
        try {
            $serialized = serialize($value);
        } catch (\Exception) {
            return false;
        }
        // The store rounds a ttl up and deletes nothing during an outage, so it only cleans up. This time decides.
        $end = $seconds === null ? 'never' : sprintf('%.3F', ($this->clock)() + $seconds);
        $ttl = ExpiringKey::ttl($seconds);
        // An item is never a JSON document, so `user.name` is a key of its own beside `user`.
        return self::succeeds(fn (): int => $this->client->putBytes($key, "$end $serialized", ttl: $ttl));
    }

    /** @return array{}|array{mixed} */
    private function find(string $key): array
    {
        try {
            // entry() reads only the first layer, in which items are written and deleted. It is slow for a miss.
            $item = $this->client->has($key) ? $this->client->entry($key)->value : '';
            [$end, $serialized] = explode(' ', $item, 2) + ['', ''];
            if ($end !== 'never' && (float) $end <= ($this->clock)()) {
                return [];
            }
            $value = @unserialize($serialized, ['allowed_classes' => $this->allowedClasses]);
        } catch (\Exception | \TypeError) {
            // Either the store failed, or a class has changed since the value was written.
            return [];
        }
        $isDamaged = $value === false && $serialized !== serialize(false);
        return $isDamaged || $value instanceof \__PHP_Incomplete_Class ? [] : [$value];
    }

    private function seconds(mixed $ttl): ?int
    {
        if ($ttl instanceof \DateInterval) {
            $now = new \DateTimeImmutable('@' . (int) ($this->clock)());
            return $now->add($ttl)->getTimestamp() - $now->getTimestamp();
        }
        return $ttl === null || is_int($ttl) ? $ttl : throw new InvalidArgumentException(
            'The ttl must be an int, a DateInterval or null, not ' . get_debug_type($ttl) . '.',
        );
    }

    private static function succeeds(\Closure $call): bool
    {
        try {
            $call();
            return true;
        } catch (ExceptionInterface) {
            return false;
        }
    }

    private static function key(mixed $key): string
    {
        $key = is_int($key) ? (string) $key : $key;
        if (!is_string($key) || $key === '' || strlen($key) > self::MAX_KEY_BYTES || strpbrk($key, '{}()/\\@:')) {
            throw new InvalidArgumentException('A cache key must be a string of 1 to 1024 bytes without {}()/\\@:');
        }
        return $key;
    }

    /** @return list<string> */
    private static function keys(mixed $keys): array
    {
        $checked = [];
        foreach (self::iterable($keys) as $key) {
            $checked[] = self::key($key);
        }
        return $checked;
    }

    /** @return iterable<mixed, mixed> */
    private static function iterable(#[\SensitiveParameter] mixed $items): iterable
    {
        return is_iterable($items) ? $items : throw new InvalidArgumentException(
            'Expected an array or a Traversable, not ' . get_debug_type($items) . '.',
        );
    }
}
