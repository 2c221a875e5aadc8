<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Change;
use Cfgstore\ChangeType;
use Cfgstore\Exception\CompactedException;
use Cfgstore\Exception\UnsupportedException;
use Cfgstore\Fake\Internal\Changes;
use Cfgstore\Fake\Internal\Check;
use Cfgstore\Fake\Internal\Journal;
use Cfgstore\Fake\Internal\Layers;
use Cfgstore\Fake\Internal\State;
use Cfgstore\Fake\Internal\WatchEnd;
use Cfgstore\SubscriptionInterface;

/** See Cfgstore\Subscription. */
final class FakeSubscription implements SubscriptionInterface
{
    private readonly Changes $changes;
    private readonly Journal $journal;
    /** The journal as it was when the watch was created, or null if the caller has named a revision. */
    private ?Journal $knowledge = null;
    /** The revision up to which the watch skips the changes of keys that were never read. */
    private int $unread = 0;
    private int $nextRevision;
    /** @var list<Change> The undelivered changes before $nextRevision. */
    private array $pending = [];
    /** @var list<Change> The delivered changes of the revisions that $pending came from. */
    private array $delivered = [];
    private bool $hasStarted = false;
    private bool $hasEnded = false;
    /** See Journal::$clock. */
    private int $lastUse;

    /** @internal */
    public function __construct(
        private readonly Store $store,
        Layers $layers,
        private readonly string $name,
        ?int $fromRevision,
    ) {
        Check::that(($fromRevision ?? 1) >= 1, "revision $fromRevision is invalid; revisions begin at 1");
        $this->changes = new Changes($layers, $name);
        $this->journal = $store->journal($layers);
        $this->lastUse = ++$this->journal->clock;
        if ($fromRevision === null) {
            $this->knowledge = clone $this->journal;
            $this->unread = $store->lastRead();
        }
        $this->nextRevision = $fromRevision ?? $this->journal->oldest($name, $this->unread) + 1;
    }

    public function __destruct()
    {
        $this->end();
    }

    public function next(float $timeout = 0.0): ?Change
    {
        return $this->store->await($timeout, $this->take(...));
    }

    public function stream(): never
    {
        throw new UnsupportedException('the fake store has no stream to wait for; call next() from a timer');
    }

    public function position(): int
    {
        return $this->pending[0]->revision ?? $this->nextRevision;
    }

    /**
     * Lets the next watch of this name go on from here.
     *
     * @internal
     */
    public function end(): void
    {
        if (!$this->hasStarted || $this->hasEnded) {
            return;
        }
        $this->hasEnded = true;
        $position = $this->position();
        $partial = array_filter($this->delivered, static fn (Change $change): bool => $change->revision === $position);
        $this->journal->ends[$this->name] = new WatchEnd($position, array_column($partial, 'key'), $this->lastUse);
    }

    private function take(State $state): ?Change
    {
        if (!$this->hasStarted && $this->knowledge !== null) {
            $this->start($state, $this->knowledge);
        }
        $this->hasStarted = true;
        $this->hasEnded = false;
        $this->lastUse = ++$this->journal->clock;

        while ($this->pending === [] && $this->nextRevision <= $state->revision) {
            if ($this->nextRevision < $state->oldestRevision()) {
                throw new CompactedException("revision $this->nextRevision is discarded; read again, then watch");
            }
            $this->queue($this->changes->at($state, $this->nextRevision++));
        }
        $change = array_shift($this->pending);
        if ($change !== null) {
            $this->delivered[] = $change;
            $this->journal->notePresence($change->key, $change->type === ChangeType::Put);
        }
        return $change;
    }

    private function start(State $state, Journal $knowledge): void
    {
        // With `$watch = $client->watch()` in a loop, the old watch ends only after the new one was created.
        $end = $this->journal->ends[$this->name] ?? null;
        if ($end !== null && $end->lastUse < $this->lastUse) {
            $knowledge->ends[$this->name] = $end;
            $this->nextRevision = $end->nextRevision;
        }
        if ($this->nextRevision < $state->oldestRevision()) {
            $this->queue($this->changes->since($state, array_map(strval(...), array_keys($knowledge->present))));
            $this->nextRevision = $state->revision + 1;
        }
    }

    /** @param list<Change> $changes */
    private function queue(array $changes): void
    {
        $isNew = fn (Change $change): bool
            => $change->revision > ($this->knowledge?->known($change->key, $this->name) ?? $this->unread);
        $this->pending = array_values(array_filter($changes, $isNew));
        $this->delivered = [];
    }
}
