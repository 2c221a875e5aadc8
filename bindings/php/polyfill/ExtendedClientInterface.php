<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/**
 * With ValueWatchFactoryInterface and LockRunnerInterface, every method that an application needs. Only Client has
 * the administration methods: history, schemas, change sets, protection, notifications, call() and status().
 */
interface ExtendedClientInterface extends ClientInterface, ExtendedReaderInterface
{
    public function setSubject(\Stringable|string|int|null $subject): void;

    public function services(): ServicesInterface;

    public function share(string $name, int $parts, int $standbys = 0, float $ttl = 10.0): ShareInterface;

    public function withPrefix(string $prefix): ExtendedClientInterface;

    public function view(): ExtendedReaderInterface;

    public function watch(string $prefix = '', ?float $timeout = null, ?int $fromRevision = null): WatchInterface;

    public function subscribe(string $prefix = '', ?int $fromRevision = null): SubscriptionInterface;

    public function leaderLatch(string $name, string $id = '', float $ttl = 10.0): LeaderLatchInterface;

    public function doubleBarrier(string $name, int $parties, float $ttl = 10.0, float $wait = 60.0): DoubleBarrierInterface;

    public function takeJob(string $queue, float $ttl = 10.0, float $wait = 0.0): ?JobInterface;
}
