<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * What the clients with the same layers know of their keys, from reads and from ended watches. A new watch goes on from
 * there. PHP turns numeric names into integers.
 *
 * @internal
 */
final class Journal
{
    /** Names may come from a client. A watch treats a forgotten name like one that was never read. */
    private const MAX_NOTES = 4096;

    /** @var array<int> The revision of the last read of each key or field. */
    public array $reads = [];
    /** @var array<int> The revision of the first has() that found each name, unless it has been read. */
    public array $tests = [];
    /** @var array<int> The revision of the last listing of each prefix. */
    public array $listings = [];
    /** @var array<true> The names that had a value when a client last heard of them. */
    public array $present = [];
    /** @var array<WatchEnd> By the name that was watched. */
    public array $ends = [];
    /** Orders the creations and the uses of watches. */
    public int $clock = 0;

    public function noteRead(string $name, int $revision, bool $exists): void
    {
        if (count($this->reads) >= self::MAX_NOTES && !isset($this->reads[$name])) {
            $this->reads = $this->present = [];
        }
        $this->reads[$name] = $revision;
        unset($this->tests[$name]);
        $this->notePresence($name, $exists);
    }

    /** A client that finds a name may still hold an older value. One that finds none has learned all. */
    public function noteTest(string $name, int $revision, bool $exists): void
    {
        if (!$exists) {
            $this->noteRead($name, $revision, false);
        } elseif (!isset($this->reads[$name]) && !isset($this->tests[$name])) {
            if (count($this->tests) >= self::MAX_NOTES) {
                $this->present = array_diff_key($this->present, $this->tests);
                $this->tests = [];
            }
            $this->tests[$name] = $revision;
            $this->notePresence($name, true);
        }
    }

    /** @param list<string> $keys */
    public function noteListing(string $prefix, int $revision, array $keys): void
    {
        if (count($this->listings) >= self::MAX_NOTES && !isset($this->listings[$prefix])) {
            $this->listings = [];
        }
        $this->listings[$prefix] = $revision;
        $isElsewhere = static fn (int|string $name): bool => !str_starts_with((string) $name, $prefix);
        $this->present = array_filter($this->present, $isElsewhere, ARRAY_FILTER_USE_KEY);
        $this->present += array_fill_keys($keys, true);
    }

    public function notePresence(string $name, bool $exists): void
    {
        unset($this->present[$name]);
        if ($exists) {
            $this->present[$name] = true;
        }
    }

    /** Returns the revision up to which the changes of a name are known to a watch of $watched, or null. */
    public function known(string $name, string $watched): ?int
    {
        $whole = $parts = [];
        if (isset($this->ends[$watched])) {
            $whole[] = $this->ends[$watched]->known($name);
        }
        // Only a watch's own name is reported as a field, which a read of its document covers.
        $readings = Path::readings($name);
        foreach ($name === $watched ? $readings : array_slice($readings, 0, 1) as $reading) {
            $whole[] = $this->reads[$reading->key] ?? 0;
            $parts[] = $this->tests[$reading->key] ?? 0;
            foreach ($this->listings as $prefix => $revision) {
                $whole[] = str_starts_with($reading->key, (string) $prefix) ? $revision : 0;
            }
        }
        if (array_filter($whole) !== []) {
            return max($whole);
        }
        $isField = static fn (int|string $read): bool => str_starts_with((string) $read, "$name.");
        $fields = array_filter($this->reads + $this->tests, $isField, ARRAY_FILTER_USE_KEY);
        $parts = [...array_filter($parts), ...array_values($fields)];
        return $parts === [] ? null : min($parts);
    }

    /** Returns the oldest revision that known() can give for a watch, or $unread if that is older. */
    public function oldest(string $watched, int $unread): int
    {
        if (isset($this->ends[$watched])) {
            return $this->ends[$watched]->nextRevision - 1;
        }
        $revisions = [$unread];
        foreach ([$this->reads, $this->tests, $this->listings] as $notes) {
            foreach ($notes as $name => $revision) {
                if (str_starts_with((string) $name, $watched) || str_starts_with($watched, (string) $name)) {
                    $revisions[] = $revision;
                }
            }
        }
        return min($revisions);
    }
}
