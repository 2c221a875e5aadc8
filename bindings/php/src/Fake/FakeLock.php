<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Exception\LockBusyException;
use Cfgstore\Exception\LockLostException;
use Cfgstore\Exception\UnavailableException;
use Cfgstore\Fake\Internal\Check;
use Cfgstore\Fake\Internal\Holder;
use Cfgstore\Fake\Internal\Line;
use Cfgstore\Fake\Internal\Role;
use Cfgstore\Fake\Internal\State;
use Cfgstore\LockInterface;

/** See Cfgstore\Lock. It is a caller in a Line, from its arrival. No host fails, so it needs no time to live. */
final class FakeLock implements LockInterface
{
    public readonly int $token;
    public readonly string $key;
    /** The process that holds the lock, or null. A forked child does not hold its parent's lock. */
    private ?int $holder = null;

    /** @internal */
    public function __construct(
        private readonly Store $store,
        private readonly string $line,
        Role $role = Role::Waiting,
        ?string $note = null,
    ) {
        $this->token = $store->access(static function (State $state) use ($store, $line, $role, $note): int {
            $id = ++$state->lastId;
            $store->file()?->arrive($id);
            $joined = $state->lines[$line] ??= new Line();
            $joined->callers[$id] = $role;
            $joined->processes[$id] = Holder::current();
            $joined->notes += $note === null ? [] : [$id => $note];
            return $id;
        });
        $this->key = "/_cfgstore/lock/$line/$this->token";
        $this->holder = (int) getmypid();
        $store->track($this);
    }

    public function __destruct()
    {
        try {
            $this->release();
        } catch (UnavailableException) {
            // The store's file is gone, as at the end of a test, and the lock with it.
        }
    }

    public function isHeld(): bool
    {
        return $this->holder === (int) getmypid();
    }

    public function release(): void
    {
        if (!$this->isHeld()) {
            return;
        }
        $this->holder = null;
        $this->store->access(function (State $state): void {
            $line = $state->lines[$this->line] ?? new Line();
            $line->remove($this->token);
            if ($line->callers === [] && $line->jobs === []) {
                unset($state->lines[$this->line]);
            }
            $this->store->file()?->depart($this->token);
        });
    }

    public function upgrade(float $wait = 0.0): void
    {
        Check::wait($wait);
        $mayWait = $this->convert(static fn (Line $line, Role $role): ?Role => match (true) {
            $role === Role::Holding => $role,
            // Two readers that wait for each other would never go on.
            $line->having(Role::Upgrading) !== [] => null,
            default => Role::Upgrading,
        });
        try {
            if (!$mayWait || !$this->await($wait, static fn (Line $line, int $id): bool => $line->admitUpgrade($id))) {
                $cause = $mayWait ? 'is held by another reader' : 'is being upgraded by another; release the lock';
                throw $this->refusal("lock \"$this->line\" $cause");
            }
        } catch (\Throwable $error) {
            $this->downgrade();
            throw $error;
        }
    }

    public function downgrade(): void
    {
        $this->convert(static fn (): Role => Role::Reading);
    }

    /**
     * Waits until a rule of the line admits this caller. Later reads then include all earlier writes.
     *
     * @internal
     *
     * @param \Closure(Line, int): mixed $rule
     */
    public function await(float $seconds, \Closure $rule): mixed
    {
        $result = $this->store->await($seconds, fn (State $state): mixed => $rule($this->in($state), $this->token));
        if ($result) {
            $this->store->refresh();
        }
        return $result;
    }

    /**
     * Returns the exception for this caller if the line does not admit it.
     *
     * @internal
     */
    public function refusal(string $message): LockBusyException
    {
        $holders = $this->store->access(fn (State $state): array => $this->in($state)->holdersBeside($this->token));
        return Holder::refusal($message, $holders);
    }

    /** @param \Closure(Line, Role): ?Role $next Returns the caller's next role, or null to refuse. */
    private function convert(\Closure $next): bool
    {
        Check::that(str_ends_with($this->line, '##rwlock'), 'the lock is not from readLock() or writeLock()');
        return $this->store->access(function (State $state) use ($next): bool {
            $line = $this->in($state);
            $role = $next($line, $line->callers[$this->token]);
            $line->callers[$this->token] = $role ?? $line->callers[$this->token];
            return $role !== null;
        });
    }

    private function in(State $state): Line
    {
        if (!$this->isHeld() || !isset($state->lines[$this->line]->callers[$this->token])) {
            throw new LockLostException("lock \"$this->line\" is no longer held; acquire it again");
        }
        return $state->lines[$this->line];
    }

    private function __clone()
    {
    }
}
