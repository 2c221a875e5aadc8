<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Entry;
use Cfgstore\Exception\KeyNotFoundException;
use Cfgstore\Exception\TooLargeException;
use Cfgstore\Exception\TypeException;
use Cfgstore\FlagDetails;

/**
 * The reads of FakeClient and FakeView. The number of arguments tells if there is a default.
 *
 * @internal
 */
trait Reads
{
    private readonly Layers $layers;

    /** Returns the state that reads see. */
    abstract private function snapshot(): State;

    public function get(string $key, #[\SensitiveParameter] mixed $default = null): mixed
    {
        return $this->read('mixed', ...func_get_args());
    }

    public function getInt(string $key, #[\SensitiveParameter] ?int $default = null): ?int
    {
        return $this->read('int', ...func_get_args());
    }

    public function getFloat(string $key, #[\SensitiveParameter] ?float $default = null): ?float
    {
        return $this->read('float', ...func_get_args());
    }

    public function getBool(string $key, #[\SensitiveParameter] ?bool $default = null): ?bool
    {
        return $this->read('bool', ...func_get_args());
    }

    public function getString(string $key, #[\SensitiveParameter] ?string $default = null): ?string
    {
        return $this->read('string', ...func_get_args());
    }

    public function getArray(string $key, #[\SensitiveParameter] ?array $default = null): ?array
    {
        return $this->read('array', ...func_get_args());
    }

    public function has(string $key): bool
    {
        return $this->find($key) !== [];
    }

    public function all(string $prefix = ''): array
    {
        $records = $this->snapshot()->records;
        $keys = $this->layers->keys($records, $prefix);
        sort($keys, SORT_STRING);
        $all = array_combine($keys, array_map(fn (string $key): mixed => $this->layers->value($records, $key), $keys));
        $isListed = static fn (mixed $value, int|string $key): bool
            => $prefix === '' && str_starts_with((string) $key, '/') || self::isSetting($value, $key);
        return array_filter($all, $isListed, ARRAY_FILTER_USE_BOTH);
    }

    /** Returns false for a list of what `cfgctl promote` leaves alone. */
    private static function isSetting(mixed $value, int|string $key): bool
    {
        $names = is_array($value) && count($value) === 1 ? $value['not_promoted'] ?? null : null;
        return !is_array($names) || !array_is_list($names) || preg_match('/[\pL\pN]\z/u', (string) $key) === 1
            || $names !== preg_grep('~^[^/]~', array_filter($names, is_string(...)));
    }

    public function tree(string $prefix = ''): array
    {
        $settings = array_filter($this->all($prefix), self::isSetting(...), ARRAY_FILTER_USE_BOTH);
        $tree = [];
        foreach ($settings as $key => $value) {
            $parts = preg_split('~/~', substr((string) $key, strlen($prefix)), flags: PREG_SPLIT_NO_EMPTY);
            if (count($parts) > 64) {
                throw new TooLargeException("key \"$key\" has more than 64 parts; read it with all()");
            }
            $tree = $parts === [] ? $tree : self::placed($tree, $parts, $value);
        }
        return $tree;
    }

    public function entry(string $key): Entry
    {
        $record = $this->record($key) ?? throw $this->notFound($key);
        return Make::data(Entry::class, [
            'key' => $key,
            'value' => Json::decode($record->bytes),
            'revision' => $record->revision,
            'createRevision' => $record->createRevision,
            'version' => $record->version,
        ]);
    }

    public function getBytes(string $key, #[\SensitiveParameter] ?string $default = null): ?string
    {
        return $this->record($key)->bytes ?? (func_num_args() > 1 ? $default : throw $this->notFound($key));
    }

    public function revision(): int
    {
        return $this->snapshot()->revision;
    }

    /** The fake has no releases, so its revision identifies its values. */
    public function cacheKey(): string
    {
        return (string) $this->revision();
    }

    public function flag(string $name, #[\SensitiveParameter] mixed $default = false, mixed $context = null): mixed
    {
        return $this->flagDetails($name, $default, $context)->value;
    }

    public function flagDetails(
        string $name,
        #[\SensitiveParameter] mixed $default = false,
        mixed $context = null,
    ): FlagDetails {
        $documents = $this->layers->documents($this->snapshot()->records, "flags/$name");
        return Flag::evaluate($name, $documents[0] ?? null, $default);
    }

    private function read(string $type, string $key, #[\SensitiveParameter] mixed ...$default): mixed
    {
        [$value] = $this->find($key) ?: $default ?: throw $this->notFound($key);
        $actual = get_debug_type($value);
        if (in_array($type, ['mixed', $actual], true) || [$value] === $default || "$actual $type" === 'int float') {
            return $value;
        }
        $named = ['int' => 'an int', 'array' => 'an array', 'null' => 'null'];
        throw new TypeException(
            "key \"$key\" holds " . ($named[$actual] ?? "a $actual") . ', not ' . ($named[$type] ?? "a $type")
            . '; put the other type there, or read it with get()',
        );
    }

    /** @return array{}|array{mixed} */
    private function find(string $name): array
    {
        Check::key('', $name);
        $records = $this->snapshot()->records;
        $path = Path::resolve($name, fn (string $key): bool => $this->layers->documents($records, $key) !== []);
        return $path?->in($this->layers->value($records, $path->key)) ?? [];
    }

    private function record(string $key): ?Record
    {
        return $this->snapshot()->records[Check::key($this->layers->prefixes[0], $key)] ?? null;
    }

    private function notFound(string $key): KeyNotFoundException
    {
        $layers = implode('", "', $this->layers->prefixes);
        return new KeyNotFoundException("key \"$key\" does not exist below \"$layers\" in the fake store; put it");
    }

    /** @param list<string> $parts */
    private static function placed(mixed $tree, array $parts, mixed $value): mixed
    {
        if ($parts === []) {
            return $value;
        }
        $tree = is_array($tree) ? $tree : [];
        $tree[$parts[0]] = self::placed($tree[$parts[0]] ?? [], array_slice($parts, 1), $value);
        return $tree;
    }
}
