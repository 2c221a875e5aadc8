<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Cache;

use Cfgstore\OwnedLock;
use Illuminate\Cache\Lock as BaseLock;

/** The lock of Cache::lock(), unique jobs and the scheduler. It outlives its process, as Laravel expects. */
final class Lock extends BaseLock
{
    public function __construct(private readonly OwnedLock $lock, string $name, int|float $seconds, ?string $owner)
    {
        parent::__construct($name, $seconds, $owner);
    }

    public function acquire(): bool
    {
        return $this->lock->acquire($this->owner, Store::ttl($this->seconds));
    }

    /** @param int|null $seconds */
    public function refresh($seconds = null): bool
    {
        return $this->lock->prolong($this->owner, Store::ttl($seconds ?? $this->seconds));
    }

    public function release(): bool
    {
        return $this->lock->release($this->owner);
    }

    public function forceRelease(): void
    {
        $this->lock->forceRelease();
    }

    protected function getCurrentOwner(): ?string
    {
        return $this->lock->owner();
    }
}
