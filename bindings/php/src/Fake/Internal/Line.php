<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * The callers of one lock or recipe, and the rules that admit them. A rule returns whether the caller may go on.
 *
 * @internal
 */
final class Line
{
    /** @var array<int, Role> The callers by id, in order of arrival. */
    public array $callers = [];
    /** @var array<int, Holder> The process of each caller. */
    public array $processes = [];
    /** @var array<int, string> The name of each candidate, or the id of each worker's job. */
    public array $notes = [];
    /** @var array<string, array{bytes: string, attempts: int}> */
    public array $jobs = [];
    /** The number that the callers of a semaphore have passed. */
    public ?int $permits = null;

    public function admit(int $id, int $permits = 1): bool
    {
        return count($this->before($id)) < $permits && $this->assign($id, Role::Holding);
    }

    public function admitReader(int $id): bool
    {
        return !in_array(Role::WaitingToWrite, $this->before($id), true)
            && $this->having(Role::Holding, Role::Upgrading) === []
            && $this->assign($id, Role::Reading);
    }

    public function admitUpgrade(int $id): bool
    {
        return $this->having(Role::Reading) === [] && $this->assign($id, Role::Holding);
    }

    public function admitParty(int $id, int $parties): bool
    {
        $this->endRound();
        if ($this->having(Role::Holding) !== [] || count($this->having(Role::Waiting)) >= $parties) {
            $this->assignAll(Role::Waiting, Role::Holding);
        }
        return $this->callers[$id] === Role::Holding;
    }

    public function dismissParty(int $id): bool
    {
        if ($this->callers[$id] === Role::Holding) {
            $this->assign($id, Role::Finished);
        }
        $this->endRound();
        return $this->callers[$id] === Role::Dismissed;
    }

    public function admitWorker(int $id): bool
    {
        $free = array_values(array_diff(array_keys($this->jobs), $this->notes));
        $job = $free[count(array_keys($this->before($id), Role::Waiting, true))] ?? null;
        if ($job === null) {
            return false;
        }
        $this->notes[$id] = $job;
        $this->jobs[$job]['attempts']++;
        return $this->assign($id, Role::Holding);
    }

    /** @return array<int, Role> */
    public function having(Role ...$roles): array
    {
        return array_filter($this->callers, static fn (Role $role): bool => in_array($role, $roles, true));
    }

    /** @return list<Holder> The processes that hold the lock or a permit, oldest first, without the caller $id. */
    public function holdersBeside(int $id): array
    {
        $holding = $this->having(Role::Holding, Role::Reading, Role::Upgrading);
        unset($holding[$id]);
        return array_values(array_intersect_key($this->processes, $holding));
    }

    /** @return array<int, Role> What this process holds, without the caller $id. */
    public function heldByThisProcessBeside(int $id): array
    {
        $holding = $this->having(Role::Holding, Role::Reading, Role::Upgrading);
        unset($holding[$id]);
        $own = array_filter($this->processes, static fn (Holder $process): bool => $process->isThisProcess());
        return array_intersect_key($holding, $own);
    }

    public function remove(int $id): void
    {
        unset($this->callers[$id], $this->processes[$id], $this->notes[$id]);
    }

    private function endRound(): void
    {
        if ($this->having(Role::Holding) === []) {
            $this->assignAll(Role::Finished, Role::Dismissed);
        }
    }

    /** @return array<int, Role> */
    private function before(int $id): array
    {
        return array_filter($this->callers, static fn (int $other): bool => $other < $id, ARRAY_FILTER_USE_KEY);
    }

    private function assignAll(Role $from, Role $to): void
    {
        foreach (array_keys($this->having($from)) as $id) {
            $this->assign($id, $to);
        }
    }

    private function assign(int $id, Role $role): bool
    {
        $this->callers[$id] = $role;
        return true;
    }
}
