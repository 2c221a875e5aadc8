<?php

declare(strict_types=1);

namespace Cfgstore\Symfony\Profiler;

/**
 * The names that the current unit of work has read. It is never given a value.
 *
 * It lists the first 1,000 names that ReaderInterface and the `cfgstore:` variables read.
 */
final class ReadLog
{
    public const MAX_NAMES = 1000;

    /** The revision of the last read. */
    public ?int $revision = null;
    /** @var array<array-key, int> The number of reads of each name. */
    public array $reads = [];
    /** The number of reads whose names did not fit. */
    public int $unlisted = 0;

    public function add(?string $name, int $revision): void
    {
        $this->revision = $revision;
        if ($name === null) {
            return;
        }
        if (isset($this->reads[$name]) || count($this->reads) < self::MAX_NAMES) {
            $this->reads[$name] = ($this->reads[$name] ?? 0) + 1;
        } else {
            $this->unlisted++;
        }
    }

    public function clear(): void
    {
        $this->revision = null;
        $this->reads = [];
        $this->unlisted = 0;
    }
}
