<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

/**
 * The names of stored keys, nested by their slashes and dots.
 *
 * @internal
 */
final class KeyTree
{
    /** The key that ends here. */
    public ?string $key = null;
    /** @var array<array-key, self> */
    public array $children = [];

    /** @param list<array-key> $keys In byte order, so that a key with a slash replaces the same one with a dot. */
    public static function of(array $keys): self
    {
        $byPath = [];
        foreach ($keys as $key) {
            $byPath[\strtr((string) $key, '/', '.')] = (string) $key;
        }
        \ksort($byPath, \SORT_STRING);
        $root = new self();
        foreach ($byPath as $key) {
            $node = $root;
            foreach (\explode('.', \strtr($key, '/', '.'), 64) as $name) {
                $node = $node->children[$name] ??= new self();
            }
            $node->key = $key;
        }
        return $root;
    }
}
