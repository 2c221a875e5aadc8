<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * Tells a program's calls from those of this package's adapters, whose locks and writes keep their frameworks' rules.
 * Like the extension, it goes by the class of the function that calls the client.
 *
 * @internal
 */
final class Caller
{
    /** The fake's own calls go less deep. */
    private const MAX_FRAMES = 32;
    /** The extension has the same list, in php-ext/src/api/lock/callers.rs. */
    private const ADAPTERS =
        '/^Cfgstore\\\\((Cache|Laravel|Symfony|WordPress)\\\\[^@]+|Deletion|ExpiringKey|OwnedLock)$/D';

    public static function isAdapter(): bool
    {
        /** @var list<array{class?: string}> $frames */
        $frames = debug_backtrace(DEBUG_BACKTRACE_IGNORE_ARGS, self::MAX_FRAMES);
        foreach ($frames as $frame) {
            $class = $frame['class'] ?? '';
            if (!str_starts_with($class, 'Cfgstore\\Fake\\')) {
                return preg_match(self::ADAPTERS, $class) === 1;
            }
        }
        return false;
    }
}
