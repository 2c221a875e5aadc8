<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\TooLargeException;

/**
 * Nests keys by their slashes, as core/paths/src/tree.rs does for the extension.
 *
 * @internal
 */
final class Tree
{
    private const MAX_PARTS = 64;

    /** @var list<mixed> The value of the key that ends here, if there is one. */
    private array $own = [];
    /** @var array<array-key, self> */
    private array $children = [];

    /**
     * @param array<array-key, mixed> $values By their keys, without the prefix of the tree.
     *
     * @return array<array-key, mixed>
     */
    public static function nest(#[\SensitiveParameter] array $values): array
    {
        $root = new self();
        $irregular = [];
        foreach (array_keys($values) as $key) {
            $node = $root->descendant((string) $key);
            if (implode('/', self::parts((string) $key)) === (string) $key) {
                $node->own = [$values[$key]];
            } else {
                $irregular[] = (string) $key;
            }
        }
        // `a//b` and `a/b/` belong where `a/b` does. If that place is taken, such a key stays unsplit at the top.
        foreach ($irregular as $key) {
            $node = $root->descendant($key);
            if ($node->own !== []) {
                $node = $root->children[$key] = new self();
            }
            $node->own = [$values[$key]];
        }
        return $root->folder($root->own);
    }

    /** @return list<string> */
    public static function parts(string $key): array
    {
        $parts = array_values(array_diff(explode('/', $key), ['']));
        if (count($parts) > self::MAX_PARTS) {
            throw new TooLargeException("key \"$key\" has more than 64 parts; read it with all()");
        }
        return $parts;
    }

    private function descendant(string $key): self
    {
        $node = $this;
        foreach (self::parts($key) as $part) {
            $node = $node->children[$part] ??= new self();
        }
        return $node;
    }

    /**
     * @param list<mixed> $value What is stored at the place of this folder as a key or as a member, if anything.
     *
     * @return array<array-key, mixed>
     */
    private function folder(#[\SensitiveParameter] array $value): array
    {
        $members = $value !== [] && is_array($value[0]) ? $value[0] : [];
        foreach ($this->children as $name => $child) {
            $inner = $child->own;
            if ($inner === [] && array_key_exists($name, $members)) {
                $inner = [$members[$name]];
            }
            $members[$name] = $inner !== [] && $child->children === [] ? $inner[0] : $child->folder($inner);
        }
        if (array_filter(array_keys($members), is_string(...)) === []) {
            ksort($members);
        }
        return $value === [] || is_array($value[0]) ? $members : ['' => $value[0]] + $members;
    }
}
