<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * A name, split into a key and the parts of a path in its document. docs/code/values.md has the rules.
 *
 * @internal
 */
final class Path
{
    private const MAX_DOTS = 16;

    /** @param list<string> $parts */
    private function __construct(public readonly string $key, public readonly array $parts)
    {
    }

    /**
     * Returns null if neither the name nor its start is a key.
     *
     * @param \Closure(string): bool $isKey
     */
    public static function resolve(string $name, \Closure $isKey): ?self
    {
        $escaped = self::split($name);
        $parts = [];
        while (count($parts) <= self::MAX_DOTS && ($key = implode('.', $escaped)) !== '') {
            if ($isKey($key)) {
                return new self($key, $parts);
            }
            array_unshift($parts, strtr(array_pop($escaped), ['\\.' => '.', '\\\\' => '\\']));
        }
        return null;
    }

    /** Returns whether the name would be a path if its start were a key. */
    public static function isDotted(string $name): bool
    {
        return self::resolve($name, static fn (string $key): bool => $key !== $name) !== null;
    }

    /**
     * Splits a name at its unescaped dots. The parts keep their escapes.
     *
     * @return non-empty-list<string>
     */
    private static function split(string $name): array
    {
        return preg_split('/\\\\.(*SKIP)(*FAIL)|\./s', $name);
    }

    /** @return array{}|array{mixed} The value at the path, if there is one. */
    public function in(mixed $value): array
    {
        foreach ($this->parts as $part) {
            if (!is_array($value) || !array_key_exists($part, $value)) {
                return [];
            }
            $value = $value[$part];
        }
        return [$value];
    }
}
