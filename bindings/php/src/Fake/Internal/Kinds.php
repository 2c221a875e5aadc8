<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * The rule that all callers of a name agree on its kind of lock, and on its permits. A line is named `NAME##KIND`.
 *
 * @internal
 */
final class Kinds
{
    private const LOCKS = ['lock' => 'a lock', 'rwlock' => 'a reader-writer lock', 'semaphore' => 'a semaphore'];

    /** @return array{string, string} The name and the kind. */
    public static function split(string $line): array
    {
        $end = (int) strrpos($line, '##');
        return [substr($line, 0, $end), substr($line, $end + 2)];
    }

    /** Refuses a new caller of $line that the present holders and waiters would not exclude. */
    public static function checkAgreement(State $state, string $line, ?int $permits): void
    {
        [$name, $ownKind] = self::split($line);
        if (!array_key_exists($ownKind, self::LOCKS)) {
            return;
        }
        foreach (self::LOCKS as $kind => $words) {
            $present = $state->lines["$name##$kind"] ?? new Line();
            if ($present->callers === []) {
                continue;
            }
            Check::that(
                $kind === $ownKind,
                "lock \"$name\": the name is in use as $words; use one kind of lock for a name, or choose another name",
            );
            Check::that(
                $present->permits === $permits,
                "semaphore \"$name\": its present callers use $present->permits permits, not $permits; "
                . 'pass the same number, or change it when nobody holds or waits for the semaphore',
            );
        }
    }
}
