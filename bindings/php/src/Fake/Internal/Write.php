<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * One write of a transaction, before its name is resolved.
 *
 * @internal
 */
final class Write
{
    /**
     * @param 'put'|'putBytes'|'set'|'delete'|'remove' $call
     * @param string|null                              $bytes Null for `delete` and `remove`.
     */
    public function __construct(
        public readonly string $call,
        public readonly string $name,
        #[\SensitiveParameter] public readonly ?string $bytes = null,
        public readonly ?float $ttl = null,
    ) {
    }
}
