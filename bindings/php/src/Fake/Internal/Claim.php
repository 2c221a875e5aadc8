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
    public function __construct(FakeLock $lock, private readonly ?object $unit)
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

    /** Returns whether the running fiber has taken the lock, in this unit of work. */
    public function isOwn(?object $unit): bool
    {
        $current = \Fiber::getCurrent();
        return $this->unit === $unit && ($current === null ? $this->fiber === null : $this->fiber?->get() === $current);
    }

    /** Returns whether the holder is running, or is running the fiber that runs now. */
    public function coversCaller(): bool
    {
        if ($this->fiber === null) {
            return true;
        }
        $fiber = $this->fiber->get();
        return $fiber !== null && !$fiber->isSuspended() && !$fiber->isTerminated();
    }
}
