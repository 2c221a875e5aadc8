<?php

declare(strict_types=1);

namespace Cfgstore;

/**
 * The members through which a path leads in a decoded document, as far as the document has them.
 *
 * Each part of the path is first taken as one member. If that finds nothing, several parts may together be the name of
 * a member, as in `{"ini": {"session.name": 1}}`.
 *
 * @internal
 */
final class Field
{
    private const MAX_JOINED_PARTS = 64;

    /**
     * @param list<string> $members The names that lead to $value.
     * @param list<string> $missing The parts at the end of the path that the document lacks.
     */
    private function __construct(
        public readonly array $members,
        public readonly mixed $value,
        public readonly array $missing,
    ) {
    }

    /**
     * Returns the first reading that uses the most parts. Shorter names are tried first.
     *
     * @param list<string> $parts
     */
    public static function follow(#[\SensitiveParameter] mixed $document, array $parts, bool $joinsParts = true): self
    {
        $best = new self([], $document, $parts);
        if (!is_array($document)) {
            return $best;
        }
        $maxCount = min(count($parts), $joinsParts ? self::MAX_JOINED_PARTS : 1);
        for ($count = 1; $count <= $maxCount && $best->missing !== []; $count++) {
            $name = implode('.', array_slice($parts, 0, $count));
            if (!array_key_exists($name, $document)) {
                continue;
            }
            $inner = self::follow($document[$name], array_slice($parts, $count), $joinsParts);
            if (count($inner->missing) < count($best->missing)) {
                $best = new self([$name, ...$inner->members], $inner->value, $inner->missing);
            }
        }
        return $best;
    }

    public function exists(): bool
    {
        return $this->missing === [];
    }
}
