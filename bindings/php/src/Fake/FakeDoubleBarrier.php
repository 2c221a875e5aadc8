<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\DoubleBarrierInterface;
use Cfgstore\Exception\TimeoutException;
use Cfgstore\Fake\Internal\Line;
use Cfgstore\Fake\Internal\Make;

/** See Cfgstore\DoubleBarrier. */
final class FakeDoubleBarrier implements DoubleBarrierInterface
{
    /** @internal */
    public function __construct(public readonly FakeLock $lock)
    {
    }

    public function leave(float $wait = 60.0): void
    {
        if (!$this->lock->place->await($wait, static fn (Line $line, int $id): bool => $line->dismissParty($id))) {
            throw Make::retryable(new TimeoutException('other parties are still at work; call leave() again'));
        }
        $this->lock->release();
    }
}
