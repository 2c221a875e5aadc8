<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Change;
use Cfgstore\ChangeType;

/**
 * Finds the changes that belong to a watch of a name, which is a field or a literal prefix.
 *
 * @internal
 */
final class Changes
{
    /** @var list<Path> */
    private readonly array $readings;

    public function __construct(private readonly Layers $layers, private readonly string $name)
    {
        $this->readings = Path::readings($name);
    }

    /** @return list<Change> */
    public function at(State $state, int $revision): array
    {
        $changes = [];
        foreach ($state->log[$revision] ?? [] as $full => [$old, $new]) {
            foreach ($this->layers->prefixes as $layer => $prefix) {
                if (str_starts_with((string) $full, $prefix . $this->name) && (string) $full !== $prefix) {
                    $key = substr((string) $full, strlen($prefix));
                    $changes[] = self::change($key, $old?->bytes, $new?->bytes, $revision, $layer);
                }
            }
        }
        if (count($this->readings) < 2 || ($changes === [] && !$this->touchesDocument($state, $revision))) {
            return $changes;
        }

        $before = $state->recordsAt($revision - 1);
        $after = $state->recordsAt($revision);
        if (!$this->isField($before) && !$this->isField($after)) {
            return $changes;
        }
        $old = $this->layers->decide($before, $this->readings);
        $new = $this->layers->decide($after, $this->readings);
        $others = array_filter($changes, fn (Change $change): bool => $change->key !== $this->name);
        $changes = $old === null && $new === null ? array_values($others) : [];
        if (($old === null) !== ($new === null) || !Json::isEqual($old->bytes ?? '', $new->bytes ?? '')) {
            $layer = $new?->layer ?? $old?->layer ?? 0;
            $changes[] = self::change($this->name, $old?->bytes, $new?->bytes, $revision, $layer);
        }
        return $changes;
    }

    /**
     * Compares the newest state with what a client knows, for a watch whose start is discarded.
     *
     * @param list<string> $present The names that had a value when the client last heard of them.
     *
     * @return list<Change> The watch still has to drop those that the client knows.
     */
    public function since(State $state, array $present): array
    {
        $isField = $this->isField($state->records);
        $puts = [];
        foreach ($isField ? [$this->name] : $this->layers->keys($state->records, $this->name) as $name) {
            $value = $this->layers->decide($state->records, Path::readings($name));
            if ($value !== null) {
                $revision = $state->records[$this->layers->prefixes[$value->layer] . $value->key]->revision;
                $puts[] = self::change($name, null, $value->bytes, $revision, $value->layer);
            }
        }
        usort($puts, static fn (Change $one, Change $other): int => $one->revision <=> $other->revision);

        $deletions = [];
        foreach ($present as $name) {
            $isWatched = str_starts_with($name, $this->name);
            if ($isWatched && $this->layers->decide($state->records, Path::readings($name)) === null) {
                $deletions[] = self::change($name, null, null, $state->revision, 0);
            }
        }
        return [...$puts, ...$deletions];
    }

    private function touchesDocument(State $state, int $revision): bool
    {
        foreach (array_keys($this->layers->prefixes) as $layer) {
            foreach ($this->readings as $reading) {
                if (isset($state->log[$revision][$this->layers->prefixes[$layer] . $reading->key])) {
                    return true;
                }
            }
        }
        return false;
    }

    /** @param array<Record> $records */
    private function isField(array $records): bool
    {
        foreach (array_keys($this->layers->prefixes) as $layer) {
            $path = $this->layers->longest($records, $layer, $this->readings);
            if ($path?->isField() && Json::isDocument((string) $this->layers->bytes($records, $layer, $path->key))) {
                return true;
            }
        }
        return false;
    }

    private static function change(string $key, ?string $old, ?string $new, int $revision, int $layer): Change
    {
        return Make::data(Change::class, [
            'type' => $new === null ? ChangeType::Delete : ChangeType::Put,
            'key' => $key,
            'value' => Json::decode($new ?? 'null'),
            'previous' => Json::decode($old ?? 'null'),
            'revision' => $revision,
            'error' => null,
            'layer' => $layer,
        ]);
    }
}
