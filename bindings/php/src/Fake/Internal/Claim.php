<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Fake\FakeLock;

/**
 * A lock that a program holds, and the caller that has taken it.
 *
 * @internal
 */
final class Claim
{
    public readonly Place $place;
    /** @var \WeakReference<FakeLock> */
    private readonly \WeakReference $object;
    /** @var \WeakReference<\Fiber>|null Null stands for the code outside of fibers. */
    private readonly ?\WeakReference $fiber;

    /** @param object|null $unit Stands for the unit of work that has taken the lock. */
    public function __construct(FakeLock $lock, public readonly ?object $unit)
    {
        $this->place = $lock->place;
        $this->object = \WeakReference::create($lock);
        $fiber = \Fiber::getCurrent();
        $this->fiber = $fiber === null ? null : \WeakReference::create($fiber);
    }

    public function isDropped(): bool
    {
        return $this->object->get() === null;
    }

    public function isOfRunningFiber(): bool
    {
        return $this->owner() === \Fiber::getCurrent();
    }

    /** Returns whether the holder is running, or is running the fiber that runs now. */
    public function coversCaller(): bool
    {
        return !$this->owner()?->isSuspended();
    }

    /** PHP code cannot see where a fiber returns to, so the lock of one that has ended passes to the main code. */
    private function owner(): ?\Fiber
    {
        $fiber = $this->fiber?->get();
        return $fiber?->isTerminated() ? null : $fiber;
    }
}
