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
        foreach (is_array($value) ? $value : [] as $name => $item) {
            $value[$name] = self::guard($item, is_array($ofFiles) ? $ofFiles[$name] ?? null : null, "$path.$name");
        }
        return $value;
    }

    public function offsetExists(mixed $offset): bool
    {
        return array_key_exists($offset, (array) $this->read());
    }

    public function offsetGet(mixed $offset): mixed
    {
        return ((array) $this->read())[$offset] ?? null;
    }

    public function offsetSet(mixed $offset, mixed $value): void
    {
        $this->read();
    }

    public function offsetUnset(mixed $offset): void
    {
        $this->read();
    }

    public function getIterator(): \Iterator
    {
        return new \ArrayIterator((array) $this->read());
    }

    public function __toString(): string
    {
        return (string) $this->read();
    }

    private function read(): mixed
    {
        Failure::raise(new SealedException($this->message));
        return $this->ofFiles;
    }
}
