<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\TimeoutException;
use Cfgstore\Exception\UnsupportedException;
use Cfgstore\Fake\FakeDoubleBarrier;
use Cfgstore\Fake\FakeJob;
use Cfgstore\Fake\FakeLeaderLatch;
use Cfgstore\Fake\FakeLock;
use Cfgstore\Fake\Store;

/**
 * The locks and recipes of FakeClient.
 *
 * @internal
 */
trait Recipes
{
    private readonly Store $store;
    private readonly string $prefix;

    public function lock(string $name, float $ttl = 10.0, float $wait = 0.0): FakeLock
    {
        Check::that($name !== '', 'the name is empty; name at least one byte');
        Check::size('the name with its prefix', strlen($this->prefix . $name), Check::MAX_LOCK_NAME_BYTES);
        return $this->take("$this->prefix$name##lock", $ttl, $wait);
    }

    public function readLock(string $name, float $ttl = 10.0, float $wait = 0.0): FakeLock
    {
        return $this->take($this->line($name, 'rwlock'), $ttl, $wait, Role::WaitingToRead);
    }

    public function writeLock(string $name, float $ttl = 10.0, float $wait = 0.0): FakeLock
    {
        return $this->take($this->line($name, 'rwlock'), $ttl, $wait, Role::WaitingToWrite);
    }

    public function semaphore(string $name, int $permits, float $ttl = 10.0, float $wait = 0.0): FakeLock
    {
        Check::that($permits >= 1, "permits is $permits; a semaphore needs at least 1");
        return $this->take($this->line($name, 'semaphore'), $ttl, $wait, permits: $permits);
    }

    public function leaderLatch(string $name, string $id = '', float $ttl = 10.0): FakeLeaderLatch
    {
        Check::ttl($ttl);
        return new FakeLeaderLatch(new FakeLock(new Place($this->store, $this->line($name, 'latch'), note: $id)));
    }

    public function leader(string $name): ?string
    {
        return array_values($this->inspect($this->line($name, 'latch'))->notes)[0] ?? null;
    }

    public function doubleBarrier(string $name, int $parties, float $ttl = 10.0, float $wait = 60.0): FakeDoubleBarrier
    {
        Check::that($parties >= 1, "parties is $parties; a barrier needs at least 1");
        $rule = static fn (Line $line, int $id): bool => $line->admitParty($id, $parties);
        return new FakeDoubleBarrier(
            $this->acquire($this->line($name, 'barrier'), $ttl, $wait, $rule)
                ?? throw Make::retryable(new TimeoutException("fewer than $parties parties have arrived at \"$name\"")),
        );
    }

    public function putJob(string $queue, #[\SensitiveParameter] mixed $value): string
    {
        [$name, $bytes] = [$this->line($queue, 'queue'), Json::encode($value)];
        Check::size('the job', strlen($bytes), Check::MAX_REQUEST_BYTES);
        return $this->store->access(static function (State $state) use ($name, $bytes): string {
            $id = 'job-' . ++$state->lastId;
            $line = $state->lines[$name] ??= new Line();
            $line->jobs[$id] = ['bytes' => $bytes, 'attempts' => 0];
            return $id;
        });
    }

    public function takeJob(string $queue, float $ttl = 10.0, float $wait = 0.0): ?FakeJob
    {
        $name = $this->line($queue, 'queue');
        $lock = $this->acquire($name, $ttl, $wait, static fn (Line $line, int $id): bool => $line->admitWorker($id));
        if ($lock === null) {
            return null;
        }
        $line = $this->inspect($name);
        $id = $line->notes[$lock->token];
        return new FakeJob($lock, $id, ...$line->jobs[$id]);
    }

    public function countJobs(string $queue): int
    {
        return count($this->inspect($this->line($queue, 'queue'))->jobs);
    }

    public function share(string $name, int $parts, int $standbys = 0, float $ttl = 10.0): never
    {
        throw new UnsupportedException('the fake store has no shared work; use a mock of Cfgstore\ShareInterface');
    }

    private function take(
        string $line,
        float $ttl,
        float $wait,
        Role $role = Role::Waiting,
        ?int $permits = null,
    ): FakeLock {
        Check::ttl($ttl);
        Check::wait($wait);
        $isAdapter = Caller::isAdapter();
        if (!$isAdapter) {
            $this->store->claims()->checkNoneDropped();
        }

        $place = new Place($this->store, $line, $role, permits: $permits);
        $lock = new FakeLock($place);
        $own = $isAdapter ? [] : $place->ownObstacles();
        if ($role === Role::WaitingToRead) {
            $rule = static fn (Line $line, int $id): bool => $line->admitReader($id);
            $waitsForItself = in_array(Role::Holding, $own, true);
        } else {
            $rule = static fn (Line $line, int $id): bool => $line->admit($id, $permits ?? 1);
            $waitsForItself = count($own) >= ($permits ?? 1);
        }
        if (!$place->await($waitsForItself ? 0.0 : $wait, $rule)) {
            $refusal = $place->refusal("lock \"{$place->name()}\" is held by another client");
            $place->leave();
            throw $refusal;
        }

        if (!$isAdapter) {
            $lock->bindToCaller();
        }
        return $lock;
    }

    /** @param \Closure(Line, int): bool $rule */
    private function acquire(string $line, float $ttl, float $wait, \Closure $rule): ?FakeLock
    {
        Check::ttl($ttl);
        $lock = new FakeLock(new Place($this->store, $line));
        // A lock that is not returned is destroyed, and so gives up its position.
        return $lock->place->await($wait, $rule) ? $lock : null;
    }

    private function line(string $name, string $kind): string
    {
        Check::that($name !== '' && !str_contains($this->prefix . $name, '##'), 'the name is empty or contains "##"');
        Check::size('the name with its prefix', strlen($this->prefix . $name), Check::MAX_LOCK_NAME_BYTES);
        return "$this->prefix$name##$kind";
    }

    private function inspect(string $line): Line
    {
        return $this->store->access(static fn (State $state): Line => $state->lines[$line] ?? new Line());
    }
}
