<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Fake\Internal\Caller;
use Cfgstore\Fake\Internal\Check;
use Cfgstore\Fake\Internal\Line;
use Cfgstore\Fake\Internal\Place;
use Cfgstore\Fake\Internal\Role;
use Cfgstore\Fake\Internal\State;
use Cfgstore\LockInterface;

/** See Cfgstore\Lock. */
final class FakeLock implements LockInterface
{
    public readonly int $token;
    public readonly string $key;
    /** @internal */
    public readonly Place $place;
    private bool $endsWithObject = true;

    /** @internal */
    public function __construct(Place $place)
    {
        $this->place = $place;
        $this->token = $place->token;
        $this->key = "/_cfgstore/lock/$place->line/$place->token";
        $place->store->claims()->track($place);
    }

    public function __destruct()
    {
        if ($this->endsWithObject) {
            $this->place->leaveQuietly();
        }
    }

    public function isHeld(): bool
    {
        return $this->place->isHeld();
    }

    public function release(): void
    {
        if (!$this->place->leave()) {
            throw $this->place->loss();
        }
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
        if ($this->place->ownObstacles() !== [] && !Caller::isAdapter()) {
            $wait = 0.0;
        }
        $rule = static fn (Line $line, int $id): bool => $line->admitUpgrade($id);
        try {
            if (!$mayWait || !$this->place->await($wait, $rule)) {
                $cause = $mayWait ? 'is held by another reader' : 'is being upgraded by another; release the lock';
                throw $this->place->refusal("lock \"{$this->place->name()}\" $cause");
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
     * Makes this a program's lock, which fences its caller's writes, and lasts when its object is dropped.
     *
     * @internal
     */
    public function bindToCaller(): void
    {
        $this->endsWithObject = false;
        $this->place->store->claims()->add($this);
    }

    /** @param \Closure(Line, Role): ?Role $next Returns the caller's next role, or null to refuse. */
    private function convert(\Closure $next): bool
    {
        Check::that(str_ends_with($this->place->line, '##rwlock'), 'the lock is not from readLock() or writeLock()');
        return $this->place->store->access(function (State $state) use ($next): bool {
            $line = $this->place->lineIn($state);
            $role = $next($line, $line->callers[$this->token]);
            $line->callers[$this->token] = $role ?? $line->callers[$this->token];
            return $role !== null;
        });
    }

    private function __clone()
    {
    }
}
