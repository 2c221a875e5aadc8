<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * Everything that a store contains. Keys include their prefix, and PHP turns numeric ones into integers.
 *
 * @internal
 */
final class State
{
    private const RETAINED_REVISIONS = 1000;

    public int $revision = 1;
    /** @var array<Record> */
    public array $records = [];
    /** @var array<float> The time at which each expiring key ends. */
    public array $deadlines = [];
    /** @var array<int, array<array{?Record, ?Record}>> For each revision, its keys with their records before and after it. */
    public array $log = [];
    /** @var array<string, Line> The locks and recipes that are in use. */
    public array $lines = [];
    /** @var array<Instance> The registered instances, by their id. */
    public array $instances = [];
    public int $lastId = 0;
    public float $clockOffsetSecs = 0.0;

    public function now(): float
    {
        return microtime(true) + $this->clockOffsetSecs;
    }

    /**
     * Applies writes in one revision, and returns it.
     *
     * @param array<array{?string, ?float}> $writes For each key, its bytes (null deletes it) and its deadline.
     */
    public function apply(array $writes): int
    {
        $revision = $this->revision + 1;
        foreach ($writes as $key => [$bytes, $deadline]) {
            $old = $this->records[$key] ?? null;
            if ($bytes === null && $old === null) {
                continue;
            }
            unset($this->records[$key], $this->deadlines[$key]);
            if ($bytes !== null) {
                $created = $old->createRevision ?? $revision;
                $this->records[$key] = new Record($bytes, $revision, $created, ($old->version ?? 0) + 1);
            }
            if ($deadline !== null) {
                $this->deadlines[$key] = $deadline;
            }
            $this->log[$revision][$key] = [$old, $this->records[$key] ?? null];
            $this->revision = $revision;
        }
        unset($this->log[$this->revision - self::RETAINED_REVISIONS]);
        return $this->revision;
    }

    /** Like the store, this rounds up to whole seconds, and to at least two. */
    public function deadline(?float $ttl): ?float
    {
        return $ttl === null ? null : $this->now() + max(2.0, ceil($ttl));
    }

    public function expire(): void
    {
        $now = $this->now();
        $due = array_filter($this->deadlines, static fn (float $deadline): bool => $deadline <= $now);
        asort($due);
        foreach (array_keys($due) as $key) {
            $this->apply([$key => [null, null]]);
        }
        foreach ($this->instances as $instance) {
            if ($instance->expire($now)) {
                $this->publish($instance);
            }
            if ($instance->isDueForRemoval($now)) {
                $this->withdraw($instance);
            }
        }
    }

    /** Adds or replaces an instance, and writes its key if that differs. */
    public function publish(Instance $instance): void
    {
        $old = $this->instances[$instance->id] ?? $instance;
        $this->instances[$instance->id] = $instance;
        $json = $instance->json();
        if (($this->records[$instance->key()]->bytes ?? null) !== $json) {
            $this->apply([$old->key() => [null, null], $instance->key() => [$json, null]]);
        }
    }

    public function withdraw(Instance $instance): void
    {
        unset($this->instances[$instance->id]);
        $this->apply([$instance->key() => [null, null]]);
    }

    /** @return array<Record> The keys after a revision, which must not be older than the one before the log. */
    public function recordsAt(int $revision): array
    {
        $records = $this->records;
        for ($undone = $this->revision; $undone > $revision; $undone--) {
            foreach ($this->log[$undone] ?? [] as $key => [$old]) {
                $records[$key] = $old;
            }
        }
        return array_filter($records);
    }

    /** Returns the oldest revision from which a watch can start. */
    public function oldestRevision(): int
    {
        return max(1, $this->revision - self::RETAINED_REVISIONS + 1);
    }
}
