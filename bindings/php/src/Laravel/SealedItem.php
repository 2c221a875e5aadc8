<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Cfgstore\Envelope;
use Cfgstore\Exception\SealedException;

/**
 * Stands for a value that cannot be decrypted in a repository that a package has kept, and throws when it is used.
 *
 * @implements \ArrayAccess<array-key, mixed>
 * @implements \IteratorAggregate<array-key, mixed>
 *
 * @internal
 */
final class SealedItem implements \ArrayAccess, \IteratorAggregate
{
    /** @param mixed $ofFiles What Laravel gets while it reports an error. */
    public function __construct(private readonly string $message, private readonly mixed $ofFiles)
    {
    }

    /** Replaces the envelopes in the value at $path. */
    public static function guard(mixed $value, mixed $ofFiles, string $path): mixed
    {
        if (Envelope::is($value)) {
            return new self(Envelope::error($path)->getMessage(), $ofFiles);
        }
        if (!is_array($value)) {
            return $value;
        }
        $ofFiles = is_array($ofFiles) ? $ofFiles : [];
        foreach (array_keys($value) as $name) {
            $value[$name] = self::guard($value[$name], $ofFiles[$name] ?? null, "$path.$name");
        }
        return $value;
    }

    public function offsetExists(mixed $offset): bool
    {
        return array_key_exists($offset, $this->items());
    }

    public function offsetGet(mixed $offset): mixed
    {
        return $this->items()[$offset] ?? null;
    }

    public function offsetSet(mixed $offset, mixed $value): void
    {
        $this->raise();
    }

    public function offsetUnset(mixed $offset): void
    {
        $this->raise();
    }

    public function getIterator(): \Iterator
    {
        return new \ArrayIterator($this->items());
    }

    public function __toString(): string
    {
        $this->raise();
        return is_scalar($this->ofFiles) ? (string) $this->ofFiles : '';
    }

    /** @return array<array-key, mixed> */
    private function items(): array
    {
        $this->raise();
        return is_array($this->ofFiles) ? $this->ofFiles : [];
    }

    private function raise(): void
    {
        Failure::raise(new SealedException($this->message));
    }
}
