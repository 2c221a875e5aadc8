<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Fake\Internal\Line;
use Cfgstore\LeaderLatchInterface;

/** See Cfgstore\LeaderLatch. */
final class FakeLeaderLatch implements LeaderLatchInterface
{
    /** @internal */
    public function __construct(private readonly FakeLock $lock)
    {
    }

    public function awaitLeadership(float $wait = 0.0): ?FakeLock
    {
        if (!$this->lock->place->await($wait, static fn (Line $line, int $id): bool => $line->admit($id))) {
            return null;
        }
        // A leader's lock fences, but ends with its objects.
        $this->lock->place->store->claims()->add($this->lock);
        return $this->lock;
    }

    public function close(): void
    {
        $this->lock->release();
    }
}
