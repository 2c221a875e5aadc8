<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Fake\Internal\Check;
use Cfgstore\Fake\Internal\Claims;
use Cfgstore\Fake\Internal\Journal;
use Cfgstore\Fake\Internal\Layers;
use Cfgstore\Fake\Internal\SharedFile;
use Cfgstore\Fake\Internal\State;

/**
 * What fake clients share: keys, locks, a clock, and the revision that their reads see.
 *
 * Clients with one Store behave like the clients of one process.
 */
final class Store
{
    private const POLL_MICROS = 10_000;

    /** @var array<string, Journal> By the layers of the clients that share each. */
    private array $journals = [];
    private readonly State|SharedFile $content;
    private bool $isPinned = false;
    /** The pinned revision. A unit of work has none before its first read. */
    private ?State $snapshot = null;
    private ?int $lastRead = null;
    private readonly Claims $claims;
    private bool $isInUnit = false;

    /**
     * @param string|null $file Keeps the content in this file and not in memory, so that processes can share it. Each
     *                          call reads the whole file. Values are not encrypted, so use a private directory.
     */
    public function __construct(?string $file = null)
    {
        $this->content = $file === null ? new State() : new SharedFile($file);
        $this->claims = $file === null ? new Claims() : Claims::ofFile($file);
    }

    /** Moves the clock forward, so that keys expire. It also runs by itself. */
    public function advance(float $seconds): void
    {
        Check::that($seconds >= 0 && is_finite($seconds), 'the clock moves only forward, by a finite time');
        $this->access(static fn (State $state): float => $state->clockOffsetSecs += $seconds);
    }

    /**
     * Runs $work atomically on the newest state.
     *
     * @internal
     *
     * @template T
     *
     * @param \Closure(State): T $work
     *
     * @return T
     */
    public function access(\Closure $work): mixed
    {
        $run = static function (State $state) use ($work): mixed {
            $state->expire();
            return $work($state);
        };
        return $this->content instanceof State ? $run($this->content) : $this->content->access($run);
    }

    /**
     * Like access(), and later reads include the result, even that of a conflict.
     *
     * @internal
     */
    public function write(\Closure $work): mixed
    {
        try {
            return $this->access($work);
        } finally {
            $this->refresh();
        }
    }

    /**
     * Repeats access() until its result is neither null nor false, or the time is over.
     *
     * @internal
     */
    public function await(float $seconds, \Closure $work): mixed
    {
        $deadline = hrtime(true) / 1e9 + Check::wait($seconds);
        while (!($result = $this->access($work)) && hrtime(true) / 1e9 < $deadline) {
            usleep(self::POLL_MICROS);
        }
        return $result;
    }

    /**
     * Returns the state that reads see. The caller must not change it.
     *
     * @internal
     */
    public function snapshot(): State
    {
        $state = $this->snapshot ?? $this->access(static fn (State $state): State => clone $state);
        $this->lastRead = $state->revision;
        return $this->isPinned ? $this->snapshot = $state : $state;
    }

    /**
     * Returns the revision of the last read, or after a write or a refresh the one that a read would see.
     *
     * @internal
     */
    public function lastRead(): int
    {
        return $this->lastRead ?? $this->snapshot()->revision;
    }

    /** @internal */
    public function journal(Layers $layers): Journal
    {
        return $this->journals[serialize($layers)] ??= new Journal();
    }

    /** @internal */
    public function refresh(): void
    {
        $this->lastRead = null;
        if ($this->snapshot !== null) {
            $this->snapshot = null;
            $this->snapshot();
        }
    }

    /** @internal */
    public function setPinned(bool $isPinned): void
    {
        $this->isPinned = $isPinned;
        $this->snapshot = $isPinned ? $this->snapshot : null;
    }

    /** @internal */
    public function beginUnit(): void
    {
        $this->endUnit();
        $this->claims->beginUnit();
        $this->isInUnit = true;
        $this->snapshot = null;
        $this->setPinned(true);
    }

    /** @internal */
    public function endUnit(): void
    {
        if ($this->isInUnit) {
            $this->claims->endUnit();
            $this->isInUnit = false;
            $this->setPinned(false);
        }
    }

    /** @internal */
    public function claims(): Claims
    {
        return $this->claims;
    }

    /** @internal */
    public function file(): ?SharedFile
    {
        return $this->content instanceof SharedFile ? $this->content : null;
    }
}
