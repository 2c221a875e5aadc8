<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Illuminate\Config\Repository;

/**
 * The plain array of values in a repository that somebody has kept. See ReplacedRepository::connect().
 *
 * @internal
 */
final class RepositoryCopy
{
    private readonly \ReflectionProperty $items;
    /** @var array<array-key, mixed> What the repository had when it was last written or compared. */
    private array $known;

    public function __construct(private readonly Repository $kept)
    {
        $this->items = new \ReflectionProperty(Repository::class, 'items');
        $this->known = $this->read();
    }

    /** @param array<array-key, mixed> $items */
    public function write(#[\SensitiveParameter] array $items): void
    {
        $this->items->setValue($this->kept, $this->known = $items);
    }

    /** @return array<array-key, mixed> What its holder has set since, by path. */
    public function takeChanges(): array
    {
        [$old, $this->known] = [$this->known, $this->read()];
        return $old === $this->known ? [] : self::changes($old, $this->known);
    }

    /** @return array<array-key, mixed> */
    private function read(): array
    {
        // @mago-expect analysis:invalid-type-cast The property has no type, so a subclass may put anything there.
        return (array) $this->items->getValue($this->kept);
    }

    /**
     * @param array<array-key, mixed> $old
     * @param array<array-key, mixed> $new
     *
     * @return array<array-key, mixed>
     */
    private static function changes(array $old, array $new, string $prefix = ''): array
    {
        $changes = [];
        /** @var mixed $value */
        foreach ($new as $name => $value) {
            if (array_key_exists($name, $old) && $old[$name] === $value) {
                continue;
            }
            // No path can name this item, so its whole map was set.
            if ($prefix !== '' && str_contains("$name", '.')) {
                return [substr($prefix, 0, -1) => $new];
            }
            /** @var scalar|array<array-key, mixed>|object|resource $was */
            $was = $old[$name] ?? [];
            $isExtended = is_array($was) && is_array($value) && !array_is_list($value) && !array_diff_key($was, $value);
            $changes += $isExtended ? self::changes($was, $value, "$prefix$name.") : ["$prefix$name" => $value];
        }
        return $changes;
    }
}
