<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Envelope;
use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\Exception\KeyNotFoundException;
use Cfgstore\Exception\SealedException;

/**
 * Turns the writes of names into writes of keys, as core/client/src/data/names does for the extension. All names are
 * resolved against the state before the first write.
 *
 * @internal
 */
final class Plan
{
    /** @var array<array{?string, ?float}> See State::apply(). */
    private array $keys = [];
    /** @var array<list<array{Path, ?string, Target}>> The edits of each document. Null removes the field. */
    private array $edits = [];

    private function __construct(private readonly State $state, private readonly Layers $layers)
    {
    }

    /**
     * @param list<Write> $writes
     *
     * @return array<array{?string, ?float}> See State::apply().
     */
    public static function of(array $writes, State $state, Layers $layers): array
    {
        $plan = new self($state, $layers);
        foreach ($writes as $write) {
            $target = (new Target($state->records, $layers, $write->name))->withLaterLayers();
            if ($target->field === null) {
                self::checkHidesNoNewField($write, $target, $writes);
                $plan->writeKey($write, $target);
            } else {
                $plan->writeField($write, $target, $target->field);
            }
        }
        foreach ($plan->edits as $key => $edits) {
            $plan->editDocument((string) $key, $edits);
        }
        return $plan->keys;
    }

    public static function fieldCannotExpire(string $name, Path $field): InvalidArgumentException
    {
        return new InvalidArgumentException(
            "\"$name\" is a field of the document \"$field->key\", and only a whole key has a time to live; "
            . 'name the document, or for a key of its own, write a slash in place of the dot',
        );
    }

    /** @param list<Write> $writes */
    private static function checkHidesNoNewField(Write $write, Target $target, array $writes): void
    {
        if ($target->exists) {
            return;
        }
        foreach (array_slice(Path::readings($write->name), 1) as $field) {
            foreach ($writes as $other) {
                Check::that(
                    $other->name !== $field->key || !Json::isDocument($other->bytes ?? ''),
                    "the transaction writes a part of the document \"$field->key\" twice; write each field once",
                );
            }
        }
    }

    private function writeKey(Write $write, Target $target): void
    {
        $key = $this->layers->prefixes[0] . $write->name;
        $keepsKey = $write->call === 'set' || $write->call === 'remove';
        $mayCreate = $write->call === 'set' && (count(Path::readings($write->name)) === 1 || $target->isInheritedKey);
        if ($keepsKey && !$target->exists && !$mayCreate) {
            $this->refuseMissingDocument($write, $target->own);
        }
        $old = $this->layers->bytes($this->state->records, 0, $write->name) ?? '';
        if ($write->bytes !== null && Envelope::is(Json::decode($old)) && !Envelope::is(Json::decode($write->bytes))) {
            throw new SealedException(
                "key \"$key\" is sealed, and the new value would be stored as plaintext; delete the key first",
            );
        }
        $deadline = $keepsKey ? $this->state->deadlines[$key] ?? null : $this->state->deadline($write->ttl);
        $this->add($key, $write->bytes, $write->bytes === null ? null : $deadline);
    }

    private function refuseMissingDocument(Write $write, ?Path $start): never
    {
        if ($start !== null) {
            self::checkEditable($start, (string) $this->layers->bytes($this->state->records, 0, $start->key));
            Check::that($write->call === 'remove', "the value of key \"$start->key\" has no fields; set that value");
        }
        throw new KeyNotFoundException("\"$write->name\" is neither a key nor a path in one; put the document first");
    }

    private function writeField(Write $write, Target $target, Path $field): void
    {
        if ($write->ttl !== null) {
            throw self::fieldCannotExpire($write->name, $field);
        }
        Check::that(
            $write->call !== 'putBytes',
            "\"$write->name\" is a field of the document \"$field->key\", and only a whole key can hold bytes; "
            . 'use set(), or for a key of its own, write a slash in place of the dot',
        );
        if ($write->bytes === null && !$target->exists) {
            Check::that(
                !$target->isInherited,
                "\"$write->name\" is inherited from a later layer, and only the first layer is written; "
                . 'remove it in the layer that has it',
            );
            if ($write->call === 'remove') {
                throw new KeyNotFoundException("cannot change \"$write->name\": there is nothing at that path");
            }
            return;
        }
        Check::that(
            $target->exists || !$this->isGuessedSwitch($write, $field),
            "\"$write->name\" is unclear, because the feature flag \"$field->key\" has no such field; to turn the "
            . 'flag off or on, write the whole flag',
        );
        $withSlash = substr_replace($write->name, '/', strlen($field->key), 1);
        Check::that(
            $write->call !== 'put' || $target->exists || $target->isInherited,
            "\"$write->name\" is unclear, because the document \"$field->key\" has no such field; to add the field, "
            . "use set(); for a key of its own, write a slash in place of the dot: \"$withSlash\"",
        );
        Check::that(
            $target->hasOwnDocument() || $this->layers->merge,
            "\"$write->name\" is a field of an inherited document, whose other fields a new \"$field->key\" would "
            . 'hide; merge the layers, put the whole document, or write to the layer that has it',
        );
        $this->edits[$field->key][] = [$field, $write->bytes, $target];
    }

    /** A flag has no boolean member, and would ignore one such as `enabled`. */
    private function isGuessedSwitch(Write $write, Path $field): bool
    {
        if (count($field->parts) !== 1 || !in_array($write->bytes, ['true', 'false'], true)) {
            return false;
        }
        $document = (string) $this->layers->bytes($this->state->records, 0, $field->key);
        $has = static fn (string $member): bool => (new Path($field->key, [$member]))->in($document) !== null;
        return $has('state') && $has('variants');
    }

    /** @param list<array{Path, ?string, Target}> $edits */
    private function editDocument(string $key, #[\SensitiveParameter] array $edits): void
    {
        $paths = array_map(static fn (array $edit): string => implode('.', $edit[0]->parts) . '.', $edits);
        sort($paths, SORT_STRING);
        foreach (array_slice($paths, 1) as $before => $path) {
            Check::that(
                !str_starts_with($path, $paths[$before]),
                "the transaction writes a part of the document \"$key\" twice; write each field once",
            );
        }

        // A removal moves the later items of its list. So removals come last, and begin with the highest position.
        $sets = array_filter($edits, static fn (array $edit): bool => $edit[1] !== null);
        $removals = array_diff_key($edits, $sets);
        usort($removals, static fn (array $one, array $other): int
            => strnatcmp(implode('.', $other[0]->parts), implode('.', $one[0]->parts)));

        $document = $this->layers->bytes($this->state->records, 0, $key);
        foreach ([...$sets, ...$removals] as [$field, $json, $target]) {
            $document = $json !== null && $target->laterDocuments !== []
                ? $this->override($document, $target->laterDocuments, $field, $json)
                : self::edit($document ?? '{}', $field, $json);
        }
        $full = $this->layers->prefixes[0] . $key;
        $this->add($full, $document, $this->state->deadlines[$full] ?? null);
    }

    /**
     * Returns the first layer's document with an override. A merge replaces a list whole, so the override of an item
     * has all other items too.
     *
     * @param non-empty-list<string> $later
     */
    private function override(?string $own, array $later, Path $field, #[\SensitiveParameter] string $json): string
    {
        $merged = $this->layers->combine($own === null ? $later : [$own, ...$later]);
        $edited = self::edit($merged, $field, $json);
        $members = [];
        $value = $merged;
        foreach ($field->spelledAsIn($merged) as $member) {
            if (!Json::isObject($value)) {
                break;
            }
            $members[] = $member;
            $value = (new JsonText($value))->members()[$member] ?? 'null';
        }
        if ($members === []) {
            return $edited;
        }
        return (new JsonText($own ?? '{}'))->with($members, (new JsonText($edited))->at($members));
    }

    private static function edit(string $document, Path $field, #[\SensitiveParameter] ?string $json): string
    {
        self::checkEditable($field, $document);
        $text = new JsonText($document);
        $members = $field->spelledAsIn($document);
        return $json === null ? $text->without($members) ?? $document : $text->with($members, $json);
    }

    private static function checkEditable(Path $field, string $bytes): void
    {
        foreach ($field->parts as $part) {
            $isName = preg_match('/./su', $part) === 1;
            Check::that($isName, "a part of the path in \"$field->key\" is empty or not UTF-8");
        }
        try {
            Json::parse($bytes);
        } catch (\JsonException) {
            throw new InvalidArgumentException("the value of key \"$field->key\" is not JSON; use put()");
        }
    }

    private function add(string $key, #[\SensitiveParameter] ?string $bytes, ?float $deadline): void
    {
        Check::that(!isset($this->keys[$key]), "key \"$key\" is written twice; a transaction may write it once");
        $this->keys[$key] = [$bytes, $deadline];
    }
}
