<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Exception\CompactedException;
use Cfgstore\Fake\Internal\Check;
use Cfgstore\Fake\Internal\Query;
use Cfgstore\Fake\Internal\Record;
use Cfgstore\Fake\Internal\State;

/**
 * See Cfgstore\ServiceWatch.
 *
 * @implements \Iterator<int, list<array<string, mixed>>>
 */
final class FakeServiceWatch implements \Iterator
{
    /** @var array<?Record> The keys as of $revision. */
    private array $records;
    private int $revision;
    /** @var list<array<string, mixed>>|null */
    private ?array $reported = null;
    private bool $isValid = false;
    private float $deadline = 0.0;

    /** @internal */
    public function __construct(
        private readonly Store $store,
        private readonly Query $query,
        private readonly float $timeout,
    ) {
        Check::wait($timeout);
        $state = $store->snapshot();
        [$this->records, $this->revision] = [$state->records, $state->revision];
    }

    public function rewind(): void
    {
        $this->deadline = hrtime(true) / 1e9 + $this->timeout;
        $this->next();
    }

    public function next(): void
    {
        $this->isValid = false;
        $this->isValid = $this->store->await(max(0.0, $this->deadline - hrtime(true) / 1e9), $this->advance(...));
    }

    public function valid(): bool
    {
        return $this->isValid;
    }

    /** @return list<array<string, mixed>>|null */
    public function current(): ?array
    {
        return $this->isValid ? $this->reported : null;
    }

    public function key(): ?int
    {
        return $this->isValid ? $this->revision : null;
    }

    /** Applies revisions until the list differs from the last one, and returns whether it does. */
    private function advance(State $state): bool
    {
        while (($list = $this->query->select($this->records)) === $this->reported) {
            if ($this->revision >= $state->revision) {
                return false;
            }
            if ($this->revision + 1 < $state->oldestRevision()) {
                throw new CompactedException("the changes after revision $this->revision are discarded; watch again");
            }
            foreach ($state->log[++$this->revision] ?? [] as $key => [, $record]) {
                $this->records[$key] = $record;
            }
        }
        $this->reported = $list;
        return true;
    }
}
