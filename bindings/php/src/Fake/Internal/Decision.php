<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * The value that the layers give a name.
 *
 * @internal
 */
final class Decision
{
    /**
     * @param string $bytes             A key's bytes, or the JSON of a field.
     * @param int    $layer             The first layer that has the value.
     * @param string $key               The key that has it there.
     * @param bool   $isShownByOtherKey Whether a tree already shows the value as a part of another key.
     */
    public function __construct(
        public readonly string $bytes,
        public readonly int $layer,
        public readonly string $key,
        public readonly bool $isShownByOtherKey,
    ) {
    }
}
