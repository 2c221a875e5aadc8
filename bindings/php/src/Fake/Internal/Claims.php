<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\Exception\LockLostException;
use Cfgstore\Fake\FakeLock;

/**
 * The locks that this process holds in one store, and their rules, as in core/local/src/fence.rs.
 *
 * @internal
 */
final class Claims
{
    /** @var array<string, self> By the path of a store's file. A dropped lock must outlast its client, too. */
    private static array $ofFiles = [];

    /** @var array<int, Claim> */
    private array $claims = [];
    /** @var \WeakMap<Place, true>|null All that ends with the unit of work, if there is one. */
    private ?\WeakMap $unit = null;

    public static function ofFile(string $path): self
    {
        return self::$ofFiles[$path] ??= new self();
    }

    public function beginUnit(): void
    {
        $this->endUnit();
        $this->unit = new \WeakMap();
    }

    public function endUnit(): void
    {
        foreach ($this->unit ?? [] as $place => $_) {
            $place->leaveQuietly();
        }
        $this->unit = null;
        $this->forgetEnded();
    }

    /** Lets a lock or a recipe end with the unit of work, at the latest. */
    public function track(Place $place): void
    {
        $this->unit?->offsetSet($place, true);
    }

    /** Lets a lock fence its caller's writes, in place of the caller's lost locks of that name and kind. */
    public function add(FakeLock $lock): void
    {
        foreach ($this->current() as $claim) {
            if ($claim->place === $lock->place) {
                return;
            }
            if ($claim->place->line === $lock->place->line && $claim->isOfRunningFiber() && !$claim->place->isHeld()) {
                $claim->place->leaveQuietly();
            }
        }
        $this->claims[] = new Claim($lock, $this->unit);
    }

    /** A program that relies on a variable's scope would otherwise pile up locks. */
    public function checkNoneDropped(): void
    {
        foreach ($this->current() as $claim) {
            $isOwn = $claim->unit === $this->unit && $claim->isOfRunningFiber();
            if ($isOwn && $claim->isDropped() && $claim->place->isHeld()) {
                throw new InvalidArgumentException(
                    "lock \"{$claim->place->name()}\" is still held, although its object was dropped; "
                    . 'keep the object and call release(), or use withLock()',
                );
            }
        }
    }

    /** Refuses a write of a caller that has lost a lock. */
    public function checkFence(State $state): void
    {
        foreach ($this->current() as $claim) {
            if ($claim->place->roleIn($state) === null && $claim->coversCaller() && !Caller::isAdapter()) {
                throw new LockLostException(
                    "not written: lock \"{$claim->place->name()}\" is no longer held; release it, or acquire it again",
                );
            }
        }
    }

    /** @return array<int, Claim> */
    private function current(): array
    {
        $this->forgetEnded();
        return $this->claims;
    }

    private function forgetEnded(): void
    {
        $this->claims = array_filter($this->claims, static fn (Claim $claim): bool => !$claim->place->isEnded());
    }
}
