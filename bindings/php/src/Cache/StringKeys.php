<?php

declare(strict_types=1);

namespace Cfgstore\Cache;

/**
 * An array whose keys stay strings in a loop. PHP turns the key '123' of a plain array into an integer.
 *
 * @internal
 *
 * @extends \ArrayIterator<array-key, mixed>
 */
final class StringKeys extends \ArrayIterator
{
    public function key(): string
    {
        return (string) parent::key();
    }
}
