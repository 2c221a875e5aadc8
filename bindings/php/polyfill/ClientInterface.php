<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/**
 * Every method that an application needs. Client documents them, and only Client has the administration methods:
 * history, schemas, change sets, protection, notifications, call() and status().
 */
interface ClientInterface extends ReaderInterface, \ArrayAccess
{
    public function withPrefix(string $prefix): ClientInterface;

    public function view(): ReaderInterface;

    public function put(string $key, #[\SensitiveParameter] mixed $value, ?int $ifRevision = null, string $comment = '', ?float $ttl = null): int;

    public function putBytes(string $key, #[\SensitiveParameter] string $bytes, ?int $ifRevision = null, string $comment = '', ?float $ttl = null): int;

    public function delete(string $key, ?int $ifRevision = null, string $comment = ''): int;

    public function set(string $path, #[\SensitiveParameter] mixed $value, ?int $ifRevision = null, string $comment = ''): int;

    public function remove(string $path, ?int $ifRevision = null, string $comment = ''): int;

    public function expire(string $key, float $ttl, ?int $ifRevision = null): int;

    public function ttl(string $key): ?float;

    public function transaction(): TransactionInterface;

    public function watch(string $prefix = '', ?float $timeout = null, ?int $fromRevision = null): WatchInterface;

    public function watchValue(string $name, #[\SensitiveParameter] mixed $default = Missing::Throws, ?float $timeout = null): ValueWatchInterface;

    public function subscribe(string $prefix = '', ?int $fromRevision = null): SubscriptionInterface;

    /**
     * @template T
     *
     * @param callable(LockInterface): T $callback
     *
     * @return T
     */
    public function withLock(string $name, callable $callback, float $ttl = 10.0, float $wait = 0.0): mixed;

    public function lock(string $name, float $ttl = 10.0, float $wait = 0.0): LockInterface;

    public function readLock(string $name, float $ttl = 10.0, float $wait = 0.0): LockInterface;

    public function writeLock(string $name, float $ttl = 10.0, float $wait = 0.0): LockInterface;

    public function semaphore(string $name, int $permits, float $ttl = 10.0, float $wait = 0.0): LockInterface;

    public function leaderLatch(string $name, string $id = '', float $ttl = 10.0): LeaderLatchInterface;

    public function leader(string $name): ?string;

    public function doubleBarrier(string $name, int $parties, float $ttl = 10.0, float $wait = 60.0): DoubleBarrierInterface;

    public function putJob(string $queue, #[\SensitiveParameter] mixed $value): string;

    public function takeJob(string $queue, float $ttl = 10.0, float $wait = 0.0): ?JobInterface;

    public function countJobs(string $queue): int;

    public function share(string $name, int $parts, int $standbys = 0, float $ttl = 10.0): ShareInterface;

    public function services(): ServicesInterface;

    public function refresh(): int;

    public function sync(): int;

    public function pin(): int;

    public function unpin(): void;

    public function beginRequest(): void;

    public function setSubject(\Stringable|string|int|null $subject): void;

    public function endRequest(bool $failed = false): void;
}
