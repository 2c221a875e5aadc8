<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * What a name means for a write: a key or a field, and what the later layers have for it.
 *
 * @internal
 */
final class Target
{
    /** The longest key of the first layer at the start of the name. */
    public readonly ?Path $own;
    /** Null if the name is a key, which may be missing. */
    public ?Path $field = null;
    /** Whether the first layer has the key or the field. */
    public readonly bool $exists;
    /** Whether readers get a value from a later layer instead. */
    public bool $isInherited = false;
    /** Whether that layer has the name as a key. */
    public bool $isInheritedKey = false;
    /** @var list<string> The later layers' documents with which an override of the field is merged. */
    public array $laterDocuments = [];
    /** @var list<Path> */
    private readonly array $readings;

    /**
     * Resolves a name in the first layer alone, as a condition does.
     *
     * @param array<Record> $records
     */
    public function __construct(private readonly array $records, private readonly Layers $layers, string $name)
    {
        $this->readings = Path::readings($name);
        $own = $this->own = $layers->longest($records, 0, $this->readings);
        $bytes = $own === null ? '' : (string) $layers->bytes($records, 0, $own->key);
        if ($own !== null && $own->isField() && Json::hasFields($own->key, $bytes)) {
            $this->field = $own;
        }
        $this->exists = $own?->in($bytes) !== null;
    }

    /** Also searches the later layers, whose values a write must not hide. */
    public function withLaterLayers(): self
    {
        if ($this->exists || count($this->readings) < 2) {
            return $this;
        }
        $laterLayers = array_slice(array_keys($this->layers->prefixes), 1);
        $deciding = $this->layers->decide($this->records, $this->readings)?->key;
        $this->isInherited = $deciding !== null;
        $this->isInheritedKey = $deciding === $this->readings[0]->key;
        foreach ($laterLayers as $layer) {
            $found = $this->layers->longest($this->records, $layer, $this->readings);
            if ($this->field !== null || $found === null || !$found->isField()) {
                continue;
            }
            // Behind a key of the first layer that is at least as long, an inherited document does not count.
            $counts = strlen($found->key) > strlen($this->own->key ?? '') && ($deciding ?? $found->key) === $found->key;
            $bytes = (string) $this->layers->bytes($this->records, $layer, $found->key);
            if ($counts && Json::hasFields($found->key, $bytes)) {
                $this->field = $found;
            }
        }
        if ($this->field === null || !$this->layers->merge) {
            return $this;
        }
        foreach ($laterLayers as $layer) {
            $bytes = $this->layers->bytes($this->records, $layer, $this->field->key);
            if ($bytes !== null) {
                $this->laterDocuments[] = $bytes;
            }
        }
        return $this;
    }

    public function hasOwnDocument(): bool
    {
        return $this->field !== null && $this->field === $this->own;
    }
}
