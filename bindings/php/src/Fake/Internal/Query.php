<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * Which instances a look-up wants.
 *
 * @internal
 */
final class Query
{
    public readonly string $prefix;

    /** @param array<string> $tags */
    public function __construct(string $name, private readonly array $tags, private readonly bool $all)
    {
        Check::strings('$tags', $tags);
        $this->prefix = Instance::prefix(Check::name('the name of a service', $name));
    }

    /**
     * @param array<?Record> $records By their key.
     *
     * @return list<array<string, mixed>>
     */
    public function select(array $records): array
    {
        $found = [];
        foreach ($records as $key => $record) {
            $value = str_starts_with((string) $key, $this->prefix) ? Json::decode($record->bytes ?? '') : null;
            if (self::isInstance($key, $value) && $this->wants($value)) {
                $found[$key] = $value;
            }
        }
        ksort($found, SORT_STRING);
        return array_values($found);
    }

    /** Applications may keep other data below the prefix. */
    private static function isInstance(string|int $key, mixed $value): bool
    {
        $names = [$value['service'] ?? null, $value['id'] ?? null, $value['host'] ?? null];
        return array_filter($names, is_string(...)) === $names && Instance::keyOf(...$names) === $key
            && isset($value['address'], $value['port'], $value['status']);
    }

    /** @param array<string, mixed> $instance */
    private function wants(array $instance): bool
    {
        $missing = array_udiff($this->tags, $instance['tags'] ?? [], strcasecmp(...));
        return $missing === [] && ($this->all || $instance['status'] !== 'critical');
    }
}
