<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Cfgstore\Envelope;

/**
 * Lays the stored keys of one section over its file. ConfigRepository has the rules.
 *
 * Where a method needs to tell a stored scalar from one of the file, it keeps a *shadow*: what the store alone has at
 * that place, as a list of one value or of none.
 *
 * @internal
 */
final class Overlay
{
    /** Fewer keys are not worth a second one of the listings that the extension keeps. */
    private const MANY_KEYS = 16;

    /** After onto(), a key whose value has arrived sealed. */
    public ?string $sealedKey = null;

    /** @param array<array-key, mixed> $stored It may include keys of other sections. */
    public function __construct(
        private readonly Source $source,
        private readonly string $name,
        #[\SensitiveParameter] private readonly array $stored,
    ) {
    }

    /**
     * @param array<array-key, mixed> $section The file's value under the section's name, if it has one.
     *
     * @return array<array-key, mixed>
     */
    public function onto(#[\SensitiveParameter] array $section): array
    {
        $name = $this->name;
        // Most sections are one document.
        if (\count($this->stored) === 1 && isset($this->stored[$name])) {
            return [$name => $this->merge($section[$name] ?? null, $this->stored[$name], $name)];
        }
        $nested = \count($this->stored) >= self::MANY_KEYS ? $this->source->nested($name) : [];
        /** @var mixed $file */
        $file = $section[$name] ?? null;
        $section = isset($nested['keys'])
            ? [$name => $this->mergeNested($file, $nested['values'] ?? null, $nested['keys'], [], $file)]
            : $this->placeAll($section, $this->stored);

        // A longer key of a later layer may have replaced what an earlier layer has in a document.
        foreach ($this->source->overrides($name) as $layer) {
            $section = $this->placeAll($section, self::restrict($this->stored, $layer));
        }
        return $section;
    }

    /**
     * Returns the members of a map that one layer has too. Their values stay those that all layers give together.
     *
     * @param array<array-key, mixed> $map
     * @param array<array-key, mixed> $layer
     *
     * @return array<array-key, mixed>
     */
    private static function restrict(array $map, array $layer): array
    {
        $part = \array_intersect_key($map, $layer);
        foreach (\array_keys($part) as $name) {
            if (!\is_array($map[$name]) || !\is_array($layer[$name])) {
                continue;
            }
            if (!\array_is_list($map[$name]) && !Envelope::is($map[$name])) {
                $part[$name] = self::restrict($map[$name], $layer[$name]);
            }
        }
        return $part;
    }

    /**
     * Applies keys, each after its parents.
     *
     * @param array<array-key, mixed> $section
     * @param array<array-key, mixed> $values
     *
     * @return array<array-key, mixed>
     */
    private function placeAll(array $section, array $values): array
    {
        $keys = KeyTree::of(\array_keys($values))->children[$this->name] ?? null;
        if ($keys === null) {
            return $section;
        }
        /** @var mixed $file */
        $file = $section[$this->name] ?? null;
        return [$this->name => $this->place($file, $values, $keys, [], $file)];
    }

    /**
     * @param array<array-key, mixed> $values By their keys.
     * @param list<mixed>             $shadow
     * @param mixed                   $file   What $old was before the parents' documents were merged into it.
     */
    private function place(mixed $old, array $values, KeyTree $keys, array $shadow, mixed $file): mixed
    {
        $own = [$old];
        if ($keys->key !== null) {
            $own = [$this->merge($old, $values[$keys->key], $keys->key)];
            $shadow = self::shadowWith($shadow, $values[$keys->key]);
        }
        if ($keys->children === []) {
            return $own[0];
        }
        $folder = self::asFolder($own[0], $shadow);
        $file = \is_array($file) ? $file : [];
        foreach ($keys->children as $name => $child) {
            $inner = self::shadowOf($name, $shadow);
            $folder[$name] = $this->place($folder[$name] ?? null, $values, $child, $inner, $file[$name] ?? null);
        }
        return self::withNumbersSorted($folder, $file);
    }

    /**
     * Has the result of place() for a node of View::section(), but visits only the keys that meet a value.
     *
     * @param list<mixed> $shadow
     */
    private function mergeNested(mixed $old, mixed $values, mixed $keys, array $shadow, mixed $file): mixed
    {
        if (!\is_array($keys) || !\is_array($values)) {
            return $this->merge($old, $values, (string) $keys);
        }
        $own = [$old];
        if (isset($keys['/own'])) {
            $key = (string) $keys['/own'];
            $own = [$this->merge($old, $this->stored[$key], $key)];
            $shadow = self::shadowWith($shadow, $this->stored[$key]);
        }
        $folder = self::asFolder($own[0], $shadow);
        $file = \is_array($file) ? $file : [];
        $new = $folder === [] ? $values : \array_replace($folder, $values);
        $unmerged = isset($keys['/unmerged']) && \is_array($keys['/unmerged']) ? $keys['/unmerged'] : [];
        foreach (\array_keys(\array_intersect_key($folder, $values) + $unmerged) as $name) {
            // A scalar has simply been replaced.
            if (\is_array($values[$name])) {
                $inner = self::shadowOf($name, $shadow);
                /** @var mixed $member */
                $member = $folder[$name] ?? null;
                /** @var mixed $ofFile */
                $ofFile = $file[$name] ?? null;
                $new[$name] = $this->mergeNested($member, $values[$name], $keys[$name], $inner, $ofFile);
            }
        }
        return self::withNumbersSorted($new, $file);
    }

    /**
     * A stored scalar goes under the empty name, and one of the file is replaced.
     *
     * @param list<mixed> $shadow
     *
     * @return array<array-key, mixed>
     */
    private static function asFolder(mixed $value, array $shadow): array
    {
        if (\is_array($value)) {
            return $value;
        }
        return $shadow === [] ? [] : ['' => $value];
    }

    /**
     * @param list<mixed> $shadow
     *
     * @return list<mixed>
     */
    private static function shadowWith(array $shadow, mixed $new): array
    {
        $areMerged = $shadow !== [] && \is_array($shadow[0]) && \is_array($new);
        return [$areMerged ? \array_replace_recursive($shadow[0], $new) : $new];
    }

    /**
     * @param list<mixed> $shadow That of the folder.
     *
     * @return list<mixed>
     */
    private static function shadowOf(int|string $name, array $shadow): array
    {
        $members = self::asFolder($shadow[0] ?? null, $shadow);
        return \array_key_exists($name, $members) ? [$members[$name]] : [];
    }

    /**
     * Sorts a folder whose names, apart from the empty one, are all integers. The members of a file's map stay first,
     * in its order.
     *
     * @param array<array-key, mixed> $folder
     * @param array<array-key, mixed> $file
     *
     * @return array<array-key, mixed>
     */
    private static function withNumbersSorted(array $folder, array $file): array
    {
        foreach (\array_keys($folder) as $name) {
            if (\is_string($name) && $name !== '') {
                return $folder;
            }
        }
        $scalar = \array_intersect_key($folder, ['' => true]);
        unset($folder['']);
        \ksort($folder);
        $first = \array_is_list($file) ? [] : \array_intersect_key($file, $scalar + $folder);
        return \array_replace($first, $scalar + $folder);
    }

    /**
     * Maps are merged, and everything else is replaced.
     *
     * @param list<array-key> $path The place of $new in the stored $key.
     */
    private function merge(mixed $old, mixed $new, string $key, array $path = []): mixed
    {
        // A sealed value may override any field of the file.
        if (isset($new['$sealed']) && $path === [] && Envelope::is($new)) {
            $this->sealedKey = $key;
            return $new;
        }
        if (!\is_array($old) || !\is_array($new) || \array_is_list($old)) {
            return $new;
        }
        if (\array_is_list($new) && ($this->source->replacesMap($key, $path) ?? $new !== [])) {
            return $new;
        }
        $merged = \array_replace($old, $new);
        foreach (\array_keys(\array_intersect_key($new, $old)) as $name) {
            if (\is_array($new[$name])) {
                $merged[$name] = $this->merge($old[$name], $new[$name], $key, [...$path, $name]);
            }
        }
        return $merged;
    }
}
