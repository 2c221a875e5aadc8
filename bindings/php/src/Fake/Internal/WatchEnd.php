<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * How far a watch had delivered when it ended.
 *
 * @internal
 */
final class WatchEnd
{
    /**
     * @param int          $nextRevision The first revision that it had not delivered whole.
     * @param list<string> $delivered    The keys whose changes in that revision it had delivered.
     * @param int          $lastUse      See Journal::$clock.
     */
    public function __construct(
        public readonly int $nextRevision,
        private readonly array $delivered,
        public readonly int $lastUse,
    ) {
    }

    public function known(string $name): int
    {
        return in_array($name, $this->delivered, true) ? $this->nextRevision : $this->nextRevision - 1;
    }
}
