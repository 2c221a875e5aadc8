<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\LockBusyException;
use Cfgstore\Exception\LockLostException;
use Cfgstore\Exception\UnavailableException;
use Cfgstore\Fake\Store;

/**
 * A caller's place in a Line, from its arrival. It can outlast its FakeLock.
 *
 * No host fails, so it needs no time to live. It is lost only if somebody removes the files of a SharedFile.
 *
 * @internal
 */
final class Place
{
    public readonly int $token;
    /** The process that has the place, or null after the release. A forked child does not have its parent's. */
    private ?int $pid;

    /** @param int|null $permits The number that the caller of a semaphore passes. */
    public function __construct(
        public readonly Store $store,
        public readonly string $line,
        Role $role = Role::Waiting,
        ?string $note = null,
        ?int $permits = null,
    ) {
        $this->token = $store->access(static function (State $state) use ($store, $line, $role, $note, $permits): int {
            Kinds::checkAgreement($state, $line, $permits);
            $id = ++$state->lastId;
            $store->file()?->arrive($id);
            $joined = $state->lines[$line] ??= new Line();
            $joined->callers[$id] = $role;
            $joined->processes[$id] = Holder::current();
            $joined->notes += $note === null ? [] : [$id => $note];
            $joined->permits = $permits;
            return $id;
        });
        $this->pid = (int) getmypid();
    }

    /** The name of the lock or recipe, with its prefix. */
    public function name(): string
    {
        return Kinds::split($this->line)[0];
    }

    public function isEnded(): bool
    {
        return $this->pid !== (int) getmypid();
    }

    public function isHeld(): bool
    {
        try {
            return !$this->isEnded() && $this->store->access($this->roleIn(...)) !== null;
        } catch (UnavailableException) {
            return false;
        }
    }

    /** Returns null if the place is lost or has ended. */
    public function roleIn(State $state): ?Role
    {
        return $this->isEnded() ? null : $state->lines[$this->line]->callers[$this->token] ?? null;
    }

    /** Returns the line, unless the place is lost or has ended. */
    public function lineIn(State $state): Line
    {
        return $this->roleIn($state) === null ? throw $this->loss() : $state->lines[$this->line];
    }

    public function loss(): LockLostException
    {
        return new LockLostException("lock \"{$this->name()}\" is no longer held; acquire it again");
    }

    /** Throws the loss. If the work has failed too, it throws $failure, whose last cause is then the loss. */
    public function throwLoss(?\Throwable $failure): void
    {
        try {
            throw $this->loss();
        } finally {
            // PHP chains an exception that leaves a `finally` block to the one that was under way.
            if ($failure !== null) {
                throw $failure;
            }
        }
    }

    /**
     * Waits until a rule of the line admits this caller. Later reads then include all earlier writes.
     *
     * @param \Closure(Line, int): bool $rule
     */
    public function await(float $seconds, \Closure $rule): bool
    {
        if (!$this->store->await($seconds, fn (State $state): bool => $rule($this->lineIn($state), $this->token))) {
            return false;
        }
        $this->store->refresh();
        return true;
    }

    /**
     * Returns what else this process holds in the line. None of that can end while the process waits.
     *
     * @return array<int, Role>
     */
    public function ownObstacles(): array
    {
        $find = fn (State $state): array => $this->lineIn($state)->heldByThisProcessBeside($this->token);
        return $this->store->access($find);
    }

    /** Returns the exception for this caller if the line does not admit it. */
    public function refusal(string $message): LockBusyException
    {
        $holders = $this->store->access(fn (State $state): array => $this->lineIn($state)->holdersBeside($this->token));
        return Holder::refusal($message, $holders);
    }

    /** Ends the place. Returns false if it had been lost. */
    public function leave(): bool
    {
        if ($this->isEnded()) {
            return true;
        }
        try {
            return $this->store->access(function (State $state): bool {
                if ($this->roleIn($state) === null) {
                    return false;
                }
                $line = $state->lines[$this->line];
                $line->remove($this->token);
                if ($line->callers === [] && $line->jobs === []) {
                    unset($state->lines[$this->line]);
                }
                return true;
            });
        } finally {
            // If the file could not be written, the next process to use it finds that the caller has gone.
            $this->pid = null;
            $this->store->file()?->depart($this->token);
        }
    }

    /** Like leave(), for a clean-up, whose failure is nobody's result. */
    public function leaveQuietly(): bool
    {
        try {
            return $this->leave();
        } catch (UnavailableException) {
            // The store's file is gone, as at the end of a test, and the lock with it.
            return true;
        }
    }
}
