<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Cfgstore\Envelope;
use Cfgstore\Exception\ExceptionInterface;
use Cfgstore\Field;
use Illuminate\Config\Repository;
use Illuminate\Support\Arr;

/**
 * Laravel's configuration with the store on top of the files, and set() on top of both.
 *
 * A section is everything below one first name, such as `shop`. It is combined at its first read, and every read walks
 * that one array, so a path and its parents always agree. `$items`, which all() returns, gets no stored value.
 *
 * The parameters have no types, because those of the parent have none. Config::shouldReceive() needs a subclass.
 *
 * The exact rules:
 *
 * - The keys `payment/limits` and `payment.limits` are both config('payment.limits'). If both exist, the slash wins.
 * - config('shop') includes the file and the keys `shop`, `shop/*` and `shop.*`. The first layer that has a value
 *   decides. In one layer, the longer key is applied last.
 * - As in tree(), a stored scalar that is also a folder goes under the empty name, and a folder whose names are all
 *   integers is in numeric order, after the members of a file's map, which keep their order. As in get(), a stored
 *   member whose name has dots needs no escape.
 * - A value that cannot be decrypted fails the reads that lead into it or that would contain it.
 * - A stored map is merged at every depth. A list, scalar or null replaces: `[]` empties a value, and `{}` changes
 *   nothing. A `[]` that empties a map is reported in the log.
 * - set(), push() and config([...]) replace a path in this process, and store nothing. A worker keeps the value, so a
 *   provider that copies a value this way copies it once.
 * - The defaults of mergeConfigFrom() count as a file. So does what a provider sets before ours is registered.
 * - A request's own writes and locks do not move the revision that it reads here.
 * - A request draws its lot in a release at its first read of a section that has a released key.
 */
class ConfigRepository extends Repository
{
    /** Limits each of the two memos, because names may come from a client. */
    private const MAX_REMEMBERED = 4096;

    /** @var array<array-key, array<array-key, mixed>> By name: `[name => value]`, or `[]` if there is no value. */
    private array $sections = [];
    /** @var array<array-key, true> Those of $sections that have only the files, and so suit every caller. */
    private array $unstored = [];
    /** @var array<array-key, mixed> Results by key. Arrays are left out, because they depend on the caller. */
    private array $results = [];
    /** @var array<array-key, array<array-key, true>> The keys that were given to set(), by section. */
    private array $overridden = [];
    /** @var array<array-key, string> For each section that has one, a key whose value has arrived sealed. */
    private array $sealedKeys = [];
    private ?RepositoryCopy $copy = null;
    /** @var list<string> The sections whose stored values belong in the copy. */
    private array $copiedNames = [];

    /** @param array<string, mixed> $items */
    public function __construct(#[\SensitiveParameter] array $items, private Source $source)
    {
        $this->items = $items;
        $source->attach($this);
    }

    /** Octane clones the repository for each request. */
    public function __clone()
    {
        $this->adoptChanges();
        $this->copy = null;
        $this->source->attach($this);
    }

    /** @return array<string, mixed> Like all(), it has no stored value, and so no decrypted secret. */
    public function __serialize(): array
    {
        return $this->all();
    }

    /** @param array<string, mixed> $items */
    public function __unserialize(#[\SensitiveParameter] array $items): void
    {
        [$this->items, $this->source] = [$items, new Source([], held: true)];
    }

    /** @return array<string, mixed> */
    public function all()
    {
        if ($this->copy !== null) {
            $this->adoptChanges();
        }
        return $this->items;
    }

    /**
     * Returns whether EarlyRepository has installed $config, and it still has only the files.
     *
     * @internal
     */
    public static function isEarly(?object $config): bool
    {
        return $config instanceof self && isset($config->source) && !$config->source->options();
    }

    /**
     * Connects an early repository. What was set until now counts as a file.
     *
     * @internal
     */
    public function readFrom(Source $source): self
    {
        $this->source = $source;
        $this->overridden = [];
        $source->attach($this);
        $this->forgetReads();
        return $this;
    }

    public function get($key, $default = null): mixed
    {
        try {
            if (!$this->source->held) {
                $this->source->follow();
            }
        } catch (\Error $error) {
            // Config::partialMock() skips the constructor. Unlike a test for that, a catch costs a read nothing.
            return isset($this->source) ? throw $error : parent::get($key, $default);
        }
        if (\is_string($key)) {
            return $this->results[$key] ?? $this->find($key, $default);
        }
        return match (true) {
            $key === null => $this->all(),
            \is_array($key) => $this->getMany($key),
            default => $this->find((string) $key, $default),
        };
    }

    public function getMany($keys): array
    {
        $values = [];
        foreach ($keys as $key => $default) {
            [$key, $default] = is_numeric($key) ? [$default, null] : [$key, $default];
            $values[$key] = $this->get($key, $default);
        }
        return $values;
    }

    public function has($key): bool
    {
        $keys = (array) $key;
        foreach ($keys as $name) {
            if ($this->get($name, $this) === $this) {
                return false;
            }
        }
        return $keys !== [];
    }

    public function set($key, #[\SensitiveParameter] $value = null): void
    {
        $this->adoptChanges();
        parent::set($key, $value);
        $this->results = [];
        $overrides = !\is_array($value) || !self::isMergingDefaults();
        foreach (\is_array($key) ? array_keys($key) : [$key] as $path) {
            $name = explode('.', (string) $path, 2)[0];
            unset($this->sections[$name], $this->unstored[$name]);
            if ($overrides) {
                $this->overridden[$name][(string) $path] = true;
            }
        }
        $this->copy?->write($this->combineAll());
    }

    /**
     * Returns whether set() has replaced exactly this key.
     *
     * @internal
     */
    public function isOverridden(string $key): bool
    {
        return isset($this->overridden[explode('.', $key, 2)[0]][$key]);
    }

    /** @internal */
    public function forgetReads(): void
    {
        $this->sections = $this->unstored = $this->results = [];
        if ($this->copy !== null) {
            $this->copiedNames = $this->source->sectionNames(array_keys($this->items));
            $this->adoptChanges();
            $this->copy?->write($this->combineAll());
        }
    }

    /**
     * Reads every section into another repository, and makes set() on either one visible in both.
     *
     * @internal
     */
    public function copyTo(Repository $kept): void
    {
        $this->copy = new RepositoryCopy($kept);
        $this->forgetReads();
    }

    /** Whether a provider is adding its package's defaults, which belong below the store like the files. */
    private static function isMergingDefaults(): bool
    {
        // The frames are this method, at most three of the repository or its facade, and the provider's.
        $callers = \array_column(\debug_backtrace(\DEBUG_BACKTRACE_IGNORE_ARGS, 5), 'function');
        return \in_array('mergeConfigFrom', $callers, true)
            || \in_array('replaceConfigRecursivelyFrom', $callers, true);
    }

    private function adoptChanges(): void
    {
        if ($changes = $this->copy?->takeChanges()) {
            $this->set($changes);
        }
    }

    /** @return array<array-key, mixed> */
    private function combineAll(): array
    {
        $sections = [];
        foreach ($this->copiedNames as $name) {
            try {
                $section = $this->sections[$name] ?? $this->combine($name) ?? [];
                if (isset($this->sealedKeys[$name]) && Envelope::occursIn($section)) {
                    throw $this->source->sealedError($this->sealedKeys[$name]);
                }
                $sections += $section;
            } catch (ExceptionInterface $error) {
                // Nobody has asked for this section, so it must not fail the application.
                Warning::log("config('$name') cannot be read: {$error->getMessage()}");
            }
        }
        return array_replace($this->items, $sections);
    }

    private function find(string $key, mixed $default): mixed
    {
        // The copy can change at any time, so no result is remembered.
        if ($isVolatile = $this->copy !== null) {
            $this->adoptChanges();
        }
        $path = \explode('.', $key);
        // mergeConfigFrom() writes back what it reads, and always passes this default.
        if (\is_array($default) && !$default && !isset($this->unstored[$path[0]]) && self::isMergingDefaults()) {
            return parent::get($key, $default);
        }
        $value = $this->sections[$path[0]] ?? $this->combine($path[0]);
        // Laravel prefers an item whose own name has dots.
        if (isset($path[1]) && \array_key_exists($key, $this->items)) {
            return parent::get($key, $default);
        }
        if ($value === null) {
            // This caller gets only the files, but the next one may get the store.
            $value = $this->items;
            $isVolatile = true;
        } elseif ($this->sealedKeys && isset($this->sealedKeys[$path[0]]) && self::needsKeyring($value, $path)) {
            Failure::raise($this->source->sealedError($this->sealedKeys[$path[0]]));
            return parent::get($key, $default);
        }
        foreach ($path as $depth => $name) {
            if (\is_array($value) && \array_key_exists($name, $value)) {
                $value = $value[$name];
            } elseif ($value instanceof \ArrayAccess) {
                // An object can change at any time, so the result is not remembered.
                return Arr::get([$value], '0.' . \implode('.', \array_slice($path, $depth)), $default);
            } elseif (isset($path[2]) && !isset($this->unstored[$path[0]]) && $field = $this->dottedField($path)) {
                return $field->value;
            } else {
                return $default instanceof \Closure ? $default() : $default;
            }
        }
        if (!$isVolatile && \is_scalar($value) && \count($this->results) < self::MAX_REMEMBERED) {
            $this->results[$key] = $value;
        }
        return $value;
    }

    /**
     * Returns the field at a path that leads through a stored member with dots in its name. Laravel finds no such
     * member in a file.
     *
     * @param list<string> $path
     */
    private function dottedField(array $path): ?Field
    {
        $field = Field::follow($this->sections[$path[0]] ?? [], $path);
        if (!$field->exists()) {
            return null;
        }
        $stored = (new Overlay($this->source, $path[0], $this->source->read($path[0]) ?? []))->onto([]);
        return Field::follow($stored, $field->members, joinsParts: false)->exists() ? $field : null;
    }

    /**
     * Returns whether a path leads into a sealed value, or to a value that contains one. A scalar or list that
     * overrides one of its fields needs no keyring.
     *
     * @param list<string> $path
     */
    private static function needsKeyring(mixed $value, array $path): bool
    {
        $isInside = false;
        foreach ($path as $name) {
            $isInside = $isInside || Envelope::is($value);
            if (!\is_array($value) || !\array_key_exists($name, $value)) {
                return $isInside;
            }
            $value = $value[$name];
        }
        return Envelope::occursIn($value) || ($isInside && \is_array($value) && !\array_is_list($value));
    }

    /** @return array<array-key, mixed>|null Null if the caller gets only the files. */
    private function combine(string $name): ?array
    {
        $storable = $name !== '' && $name !== 'cfgstore' && !\str_contains($name, '/');
        $stored = $storable ? $this->source->read($name) : [];
        if ($stored === null) {
            return null;
        }
        $section = \array_key_exists($name, $this->items) ? [$name => $this->items[$name]] : [];
        if ($stored) {
            $overlay = new Overlay($this->source, $name, $stored);
            $section = $overlay->onto($section);
            if ($overlay->sealedKey !== null) {
                $this->sealedKeys[$name] = $overlay->sealedKey;
            }
            foreach ($this->overridden[$name] ?? [] as $key => $true) {
                // A later set() of a parent may have removed it.
                if (Arr::has($this->items, (string) $key)) {
                    Arr::set($section, (string) $key, Arr::get($this->items, (string) $key));
                }
            }
        }
        if (\count($this->sections) >= self::MAX_REMEMBERED) {
            $this->sections = $this->unstored = [];
        }
        if (!$stored) {
            $this->unstored[$name] = true;
        }
        return $this->sections[$name] = $section;
    }
}
