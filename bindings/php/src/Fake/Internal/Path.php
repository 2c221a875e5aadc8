<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Field;

/**
 * One reading of a name: a key, and the parts of a path in its document. docs/code/values.md has the rules.
 *
 * @internal
 */
final class Path
{
    private const MAX_DOTS = 16;

    /**
     * @param list<string> $parts    It is empty if the key's whole value is meant.
     * @param bool         $isInTree Whether only the nesting of a tree puts the name there.
     */
    public function __construct(
        public readonly string $key,
        public readonly array $parts,
        public readonly bool $isInTree = false,
    ) {
    }

    /**
     * Returns the name as a key, and then the documents of which it may be a field, with the longest first.
     *
     * @return list<self>
     */
    public static function readings(string $name): array
    {
        // The parts keep their escapes for as long as they belong to the key.
        $escaped = preg_split('/\\\\.(*SKIP)(*FAIL)|\./s', $name);
        $readings = [];
        $parts = [];
        while (count($parts) <= self::MAX_DOTS && ($key = implode('.', $escaped)) !== '') {
            $readings[] = new self($key, $parts);
            array_unshift($parts, strtr(array_pop($escaped), ['\\.' => '.', '\\\\' => '\\']));
        }
        // Only a listing has the empty name, which is the key that equals the client's prefix.
        return $name === '' ? [new self('', [])] : $readings;
    }

    public function isField(): bool
    {
        return $this->parts !== [];
    }

    /** Returns the key's bytes or the field's JSON, or null if there is no such field. */
    public function in(string $bytes): ?string
    {
        if (!$this->isField()) {
            return $bytes;
        }
        if (!Json::isDocument($bytes)) {
            return null;
        }
        $field = $this->follow($bytes);
        return $field->exists() ? (new JsonText($bytes))->at($field->members) : null;
    }

    /**
     * Returns the path of a field with the names that a document has for its members, and then the parts that it lacks.
     *
     * @return non-empty-list<string>
     */
    public function spelledAsIn(string $document): array
    {
        $field = $this->follow($document);
        return [...$field->members, ...$field->missing];
    }

    /** Returns whether a merge of $patch over $target leaves nothing of the target's field. */
    public function isReplacedBy(string $patch, string $target): bool
    {
        foreach ($this->follow($target)->members as $member) {
            if (!Json::isObject($patch) || !Json::isObject($target)) {
                return true;
            }
            $patch = (new JsonText($patch))->members()[$member] ?? null;
            if ($patch === null) {
                return false;
            }
            $target = (new JsonText($target))->at([$member]);
        }
        return false;
    }

    private function follow(string $document): Field
    {
        return Field::follow(Json::decode($document), $this->parts, joinsParts: !$this->isInTree);
    }
}
