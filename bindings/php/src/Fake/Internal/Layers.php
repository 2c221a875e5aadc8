<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Envelope;

/**
 * The prefixes of a client, and what they make of a store's records.
 *
 * @internal
 */
final class Layers
{
    /** @param non-empty-list<string> $prefixes */
    public function __construct(public readonly array $prefixes, public readonly bool $merge)
    {
    }

    /** @param array<Record> $records */
    public function bytes(array $records, int $layer, string $key): ?string
    {
        return $records[$this->prefixes[$layer] . $key]->bytes ?? null;
    }

    /**
     * Returns the first of a name's readings whose key exists in a layer.
     *
     * @param array<Record> $records
     * @param list<Path>    $readings
     */
    public function longest(array $records, int $layer, array $readings): ?Path
    {
        foreach ($readings as $reading) {
            if ($this->bytes($records, $layer, $reading->key) !== null) {
                return $reading;
            }
        }
        return null;
    }

    /**
     * Returns the value of a name, as core/paths/src/precedence.rs does. The first layer that has it decides.
     *
     * @param array<Record> $records
     * @param list<Path>    $readings
     */
    public function decide(array $records, array $readings): ?Decision
    {
        $first = null;
        $values = [];
        foreach (array_keys($this->prefixes) as $layer) {
            $path = $this->longest($records, $layer, $readings);
            $value = $path === null ? null : $this->visibleValue($records, $layer, $path);
            if ($value === null) {
                continue;
            }
            $first ??= [$layer, $path];
            $values[] = $value;
            if (!$this->merge || !Json::isObject($value)) {
                break;
            }
        }
        if ($first === null) {
            return null;
        }

        [$layer, $path] = $first;
        $isShownByOtherKey = $path->isInTree && count($values) === 1;
        // In a document that is merged over another one, a null stands for a removed member.
        $isOnlyField = $path->isField() && count($values) === 1;
        if ($this->merge && $isOnlyField && $this->isInLaterLayer($records, $layer, $path)) {
            if ($values[0] === 'null') {
                return null;
            }
            $values[] = '{}';
        }
        return new Decision($this->combine($values), $layer, $path->key, $isShownByOtherKey);
    }

    /** @param non-empty-list<string> $values What several layers have for one name, with the first layer first. */
    public function combine(array $values): string
    {
        $first = array_shift($values);
        $isPatch = $this->merge && $values !== [] && Json::isObject($first) && !Envelope::is(Json::decode($first));
        return $isPatch ? Json::patched($this->combine($values), $first) : $first;
    }

    /**
     * Returns the keys that begin with $prefix in any layer, without the layer and in byte order.
     *
     * @param array<Record> $records
     *
     * @return list<string>
     */
    public function keys(array $records, string $prefix): array
    {
        $keys = [];
        foreach (array_keys($records) as $key) {
            foreach ($this->prefixes as $layer) {
                if (str_starts_with((string) $key, $layer . $prefix)) {
                    $keys[] = substr((string) $key, strlen($layer));
                }
            }
        }
        sort($keys, SORT_STRING);
        return array_values(array_unique($keys));
    }

    /**
     * Returns what a layer has at a path, unless an earlier layer's key of the same name hides it.
     *
     * @param array<Record> $records
     */
    private function visibleValue(array $records, int $layer, Path $path): ?string
    {
        $bytes = (string) $this->bytes($records, $layer, $path->key);
        if (!$path->isField()) {
            return $bytes;
        }
        for ($earlier = 0; $earlier < $layer; $earlier++) {
            $above = $this->bytes($records, $earlier, $path->key);
            if ($above !== null && (!$this->merge || $path->isReplacedBy($above, $bytes))) {
                return null;
            }
        }
        return Json::hasFields($path->key, $bytes) ? $path->in($bytes) : null;
    }

    /** @param array<Record> $records */
    private function isInLaterLayer(array $records, int $layer, Path $path): bool
    {
        foreach (array_slice($this->prefixes, $layer + 1) as $prefix) {
            if (isset($records[$prefix . $path->key])) {
                return true;
            }
        }
        return false;
    }
}
