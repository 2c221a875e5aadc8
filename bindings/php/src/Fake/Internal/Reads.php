<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Entry;
use Cfgstore\Exception\KeyNotFoundException;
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

    abstract private function journal(): Journal;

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
        return $this->test($key) !== null;
    }

    public function all(string $prefix = ''): array
    {
        [$records, $keys] = $this->listing($prefix);
        $all = [];
        foreach ($keys as $key) {
            $decision = $this->layers->decide($records, Path::readings($key));
            if ($decision !== null) {
                $all[$key] = $this->valueOf($records, $decision);
            }
        }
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
        [$records, $keys] = $this->listing($prefix);
        $keysByPlace = [];
        foreach ($keys as $key) {
            $keysByPlace[implode('/', Tree::parts(substr($key, strlen($prefix))))][] = $key;
        }

        $values = [];
        foreach ($keys as $key) {
            // The document of a folder may fill the place of this key too, and may be in an earlier layer.
            $readings = Path::readings($key);
            $parts = Tree::parts(substr($key, strlen($prefix)));
            for ($length = count($parts) - 1; $length >= 0; $length--) {
                foreach ($keysByPlace[implode('/', array_slice($parts, 0, $length))] ?? [] as $folder) {
                    $readings[] = new Path($folder, array_slice($parts, $length), isInTree: true);
                }
            }
            $decision = $this->layers->decide($records, $readings);
            if ($decision === null || $decision->isShownByOtherKey) {
                continue;
            }
            $value = $this->valueOf($records, $decision);
            if (self::isSetting($value, $key)) {
                $values[substr($key, strlen($prefix))] = $value;
            }
        }
        return Tree::nest($values);
    }

    public function entry(string $key): Entry
    {
        Check::key($this->layers->prefixes[0], $key);
        $state = $this->snapshot();
        $target = new Target($state->records, $this->layers, $key);
        $this->journal()->noteRead($key, $state->revision, $target->exists);
        if (!$target->exists) {
            throw $this->notFound($key);
        }
        $full = $this->layers->prefixes[0] . $target->own->key;
        $record = $state->records[$full];
        return Make::data(Entry::class, [
            'key' => $key,
            'value' => Variable::valueOf($state->records, $full, $target->own->in($record->bytes)),
            'revision' => $record->revision,
            'createRevision' => $record->createRevision,
            'version' => $record->version,
        ]);
    }

    public function getBytes(string $key, #[\SensitiveParameter] ?string $default = null): ?string
    {
        return $this->find($this->snapshot(), $key)->bytes
            ?? (func_num_args() > 1 ? $default : throw $this->notFound($key));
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
        $bytes = $this->storedFlag($name);
        Flag::checkCall($name, $bytes, mayBeUser: func_num_args() === 2 && $default !== null && !is_bool($default));
        return Flag::evaluate($name, $bytes, $default)->value;
    }

    public function flagDetails(
        string $name,
        #[\SensitiveParameter] mixed $default = false,
        mixed $context = null,
    ): FlagDetails {
        return Flag::evaluate($name, $this->storedFlag($name), $default);
    }

    /** A flag is always a whole key, and is never merged. */
    private function storedFlag(string $name): ?string
    {
        $state = $this->snapshot();
        $bytes = null;
        foreach (array_keys($this->layers->prefixes) as $layer) {
            $bytes ??= $this->layers->bytes($state->records, $layer, "flags/$name");
        }
        $this->journal()->noteRead("flags/$name", $state->revision, $bytes !== null);
        return $bytes;
    }

    private function read(string $type, string $key, #[\SensitiveParameter] mixed ...$default): mixed
    {
        $state = $this->snapshot();
        $found = $this->find($state, $key);
        if ($found === null && $default === []) {
            throw $this->notFound($key);
        }
        $value = $found === null ? $default[0] : $this->valueOf($state->records, $found);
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

    private function find(State $state, string $name): ?Decision
    {
        Check::key('', $name);
        $found = $this->layers->decide($state->records, Path::readings($name));
        $this->journal()->noteRead($name, $state->revision, $found !== null);
        return $found;
    }

    /** Like find(), for a caller that learns only whether the name has a value. */
    private function test(string $name): ?Decision
    {
        $state = $this->snapshot();
        Check::key('', $name);
        $found = $this->layers->decide($state->records, Path::readings($name));
        $this->journal()->noteTest($name, $state->revision, $found !== null);
        return $found;
    }

    /** @param array<Record> $records */
    private function valueOf(array $records, Decision $found): mixed
    {
        return Variable::valueOf($records, $this->layers->prefixes[$found->layer] . $found->key, $found->bytes);
    }

    /** @return array{array<Record>, list<string>} All records, and the keys that begin with $prefix. */
    private function listing(string $prefix): array
    {
        $state = $this->snapshot();
        $keys = $this->layers->keys($state->records, $prefix);
        $this->journal()->noteListing($prefix, $state->revision, $keys);
        return [$state->records, $keys];
    }

    private function notFound(string $key): KeyNotFoundException
    {
        $layers = implode('", "', $this->layers->prefixes);
        return new KeyNotFoundException("key \"$key\" does not exist below \"$layers\" in the fake store; put it");
    }
}
