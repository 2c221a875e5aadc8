<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * The state of one key.
 *
 * @internal
 */
final class Record
{
    public function __construct(
        public readonly string $bytes,
        public readonly int $revision,
        public readonly int $createRevision,
        public readonly int $version,
    ) {
    }
}
