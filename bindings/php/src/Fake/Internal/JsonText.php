<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * Finds and replaces parts of valid JSON, and leaves its other bytes alone.
 *
 * @internal
 *
 * @phpstan-type Item array{name: string, start: int, value: int, end: int}
 */
final class JsonText
{
    private const SPACE = " \t\r\n";

    /** @throws \JsonException */
    public function __construct(private readonly string $text)
    {
        Json::parse($text);
    }

    /**
     * Returns the JSON of each member or item.
     *
     * @return array<array-key, string>
     */
    public function members(): array
    {
        $members = [];
        foreach ($this->items($this->skipSpace(0)) as ['name' => $name, 'value' => $value, 'end' => $end]) {
            $members[$name] = $this->slice($value, $end);
        }
        return $members;
    }

    /** @param list<string> $path The text must have it. */
    public function at(array $path): string
    {
        $at = $this->skipSpace(0);
        foreach ($path as $name) {
            $items = $this->items($at);
            $at = $items[self::indexOf($name, $items)]['value'];
        }
        return $this->slice($at, $this->endOf($at));
    }

    /** @param non-empty-list<string> $path */
    public function with(array $path, string $json): string
    {
        $isShallow = json_decode($json, true, Json::MAX_DEPTH + 1 - count($path)) !== null || $json === 'null';
        Check::that($isShallow, 'the result would be nested more than 512 levels deep');
        $at = $this->skipSpace(0);
        while ($path !== []) {
            $name = array_shift($path);
            $items = $this->items($at);
            $index = self::indexOf($name, $items);
            if ($index === null) {
                foreach (array_reverse($path) as $inner) {
                    Check::that($inner !== '0', "there is no list or object that could contain \"$inner\"");
                    $json = '{' . Json::encode($inner) . ":$json}";
                }
                return $this->withNewItem($at, $items, $name, $json);
            }
            $at = $items[$index]['value'];
        }
        return $this->replace($at, $this->endOf($at), $json);
    }

    /**
     * Returns null if there is nothing at the path.
     *
     * @param non-empty-list<string> $path
     */
    public function without(array $path): ?string
    {
        $at = $this->skipSpace(0);
        foreach ($path as $name) {
            [$container, $items] = [$at, $this->items($at)];
            $index = self::indexOf($name, $items);
            if ($index === null) {
                return null;
            }
            $at = $items[$index]['value'];
        }
        $edited = $index > 0
            ? $this->replace($items[$index - 1]['end'], $items[$index]['end'], '')
            : $this->replace($items[0]['start'], $items[1]['start'] ?? $items[0]['end'], '');
        // An earlier member of the same name would take the removed one's place.
        return $this->text[$container] === '{' ? (new self($edited))->without($path) ?? $edited : $edited;
    }

    /** Returns the text without white space between its tokens. It rejects an object that repeats a name. */
    public function compact(int $at = 0): string
    {
        $at = $this->skipSpace($at);
        $bracket = $this->text[$at];
        if ($bracket !== '{' && $bracket !== '[') {
            return $this->slice($at, $this->endOf($at));
        }
        $parts = [];
        foreach ($this->items($at) as ['name' => $name, 'start' => $start, 'value' => $value]) {
            if (isset($parts[$name])) {
                $line = substr_count($this->text, "\n", 0, $start) + 1;
                throw new \JsonException("line $line: the name " . Json::encode($name) . ' is repeated');
            }
            $parts[$name] = ($bracket === '{' ? Json::encode($name) . ':' : '') . $this->compact($value);
        }
        return $bracket . implode(',', $parts) . ($bracket === '{' ? '}' : ']');
    }

    /** @param list<Item> $items */
    private function withNewItem(int $at, array $items, string $name, string $json): string
    {
        $bracket = $this->text[$at];
        Check::that($bracket === '{' || $bracket === '[', 'the path leads through a scalar; set that value instead');
        if ($bracket === '[' && $name !== (string) count($items)) {
            // PHP writes an empty array as a list, so it must be able to become an object.
            Check::that($items === [], 'the path leads beyond a list; the next free index is ' . count($items));
            return $this->replace($at, $this->endOf($at), '{' . Json::encode($name) . ":$json}");
        }
        if ($items === []) {
            return $this->replace($at + 1, $at + 1, $bracket === '[' ? $json : Json::encode($name) . ":$json");
        }
        // The new item gets the layout of the last one.
        ['start' => $start, 'value' => $value, 'end' => $end] = end($items);
        $indent = $this->slice(strlen(rtrim($this->slice(0, $start))), $start);
        $label = $bracket === '[' ? '' : Json::encode($name) . $this->slice($this->endOf($start), $value);
        return $this->replace($end, $end, ",$indent$label$json");
    }

    /**
     * Returns the members or items of the value that begins at an offset. A scalar has none.
     *
     * @return list<Item>
     */
    private function items(int $at): array
    {
        $isObject = $this->text[$at] === '{';
        $items = [];
        while (str_contains($items === [] ? '{[' : ',', $this->text[$at])) {
            $start = $value = $this->skipSpace($at + 1);
            if (str_contains('}]', $this->text[$start])) {
                break;
            }
            $name = (string) count($items);
            if ($isObject) {
                $nameEnd = $this->endOf($start);
                $name = Json::parse($this->slice($start, $nameEnd));
                $value = $this->skipSpace($this->skipSpace($nameEnd) + 1);
            }
            $end = $this->endOf($value);
            $items[] = ['name' => $name, 'start' => $start, 'value' => $value, 'end' => $end];
            $at = $this->skipSpace($end);
        }
        return $items;
    }

    /** @param list<Item> $items */
    private static function indexOf(string $name, array $items): ?int
    {
        // Of members with one name, readers see the last.
        return array_flip(array_column($items, 'name'))[$name] ?? null;
    }

    private function endOf(int $at): int
    {
        if (!str_contains('"{[', $this->text[$at])) {
            return $at + strcspn($this->text, ',}]' . self::SPACE, $at);
        }
        $depth = 0;
        do {
            $at += strcspn($this->text, '"{[]}', $at);
            $byte = $this->text[$at++];
            if ($byte !== '"') {
                $depth += $byte === '{' || $byte === '[' ? 1 : -1;
                continue;
            }
            while ($this->text[$at += strcspn($this->text, '"\\', $at)] === '\\') {
                $at += 2;
            }
            $at++;
        } while ($depth > 0);
        return $at;
    }

    private function skipSpace(int $at): int
    {
        return $at + strspn($this->text, self::SPACE, $at);
    }

    private function slice(int $from, int $to): string
    {
        return substr($this->text, $from, $to - $from);
    }

    private function replace(int $from, int $to, string $json): string
    {
        return substr_replace($this->text, $json, $from, $to - $from);
    }
}
