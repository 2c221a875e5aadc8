<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Change;
use Cfgstore\Fake\Internal\Check;
use Cfgstore\WatchInterface;

/** See Cfgstore\Watch. */
final class FakeWatch implements WatchInterface
{
    private ?Change $current = null;
    private float $deadline = 0.0;

    /** @internal */
    public function __construct(private readonly FakeSubscription $changes, private readonly float $timeout)
    {
        Check::wait($timeout);
    }

    public function rewind(): void
    {
        $this->deadline = hrtime(true) / 1e9 + $this->timeout;
        $this->next();
    }

    public function next(): void
    {
        $this->current = $this->changes->next(max(0.0, $this->deadline - hrtime(true) / 1e9));
        if ($this->current === null) {
            $this->changes->end();
        }
    }

    public function valid(): bool
    {
        return $this->current !== null;
    }

    public function current(): ?Change
    {
        return $this->current;
    }

    public function key(): ?int
    {
        return $this->current?->revision;
    }

    public function position(): int
    {
        return $this->changes->position();
    }
}
