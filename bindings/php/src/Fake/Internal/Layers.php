<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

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

    /**
     * Returns the documents that make up the value of a key, with the first layer first.
     *
     * @param array<Record> $records
     *
     * @return list<string>
     */
    public function documents(array $records, string $key): array
    {
        $documents = [];
        foreach ($this->prefixes as $prefix) {
            if (isset($records[$prefix . $key])) {
                $documents[] = $records[$prefix . $key]->bytes;
            }
        }
        return $this->merge ? $documents : array_slice($documents, 0, 1);
    }

    /** @param array<Record> $records */
    public function value(array $records, string $key): mixed
    {
        $documents = $this->documents($records, $key);
        return count($documents) > 1 ? Json::merged($documents) : Json::decode($documents[0] ?? 'null');
    }

    /**
     * Returns the keys that begin with $prefix in any layer, without the layer.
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
                if (str_starts_with((string) $key, $layer . $prefix) && (string) $key !== $layer) {
                    $keys[] = substr((string) $key, strlen($layer));
                }
            }
        }
        return array_values(array_unique($keys));
    }
}
