<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Illuminate\Config\Repository;
use Illuminate\Foundation\Application;
use Illuminate\Support\ServiceProvider;

/**
 * Connects those who took Laravel's repository before it was replaced, such as the session manager, to the new one.
 *
 * Services and providers get the new object. Closures, readonly properties and other holders cannot be reached, so an
 * instance of this class takes the place of the old repository's array, and passes each access on.
 *
 * For such a holder, all() returns this object in place of an array, and does not follow the store. The other methods
 * do.
 *
 * @internal
 *
 * @implements \ArrayAccess<array-key, mixed>
 * @implements \IteratorAggregate<array-key, mixed>
 */
final class ReplacedRepository implements \ArrayAccess, \IteratorAggregate
{
    private function __construct(private readonly ConfigRepository $new)
    {
    }

    public static function connect(Application $app, object $old, ConfigRepository $new): void
    {
        $services = (new \ReflectionProperty($app, 'instances'))->getValue($app);
        foreach (array_filter([...$services, ...$app->getProviders(ServiceProvider::class)], is_object(...)) as $one) {
            foreach (array_keys(get_mangled_object_vars($one), $old, true) as $mangled) {
                // The name of a private property is "\0Class\0name", and that of a protected one "\0*\0name".
                [$name, $class] = array_reverse(explode("\0", (string) $mangled)) + [1 => '*'];
                try {
                    (new \ReflectionProperty($class === '*' ? $one : $class, $name))->setValue($one, $new);
                } catch (\Error | \ReflectionException) {
                    // It is readonly, or has another type.
                }
            }
        }
        if ($old instanceof Repository) {
            (new \ReflectionProperty(Repository::class, 'items'))->setValue($old, new self($new));
        }
    }

    public function offsetExists(mixed $offset): bool
    {
        return $this->new->has($offset);
    }

    /** Arr::set() descends by reference. It gets an array that nobody keeps. */
    public function &offsetGet(mixed $offset): mixed
    {
        $value = $this->passOnSet() ? [] : $this->new->get($offset);
        return $value;
    }

    public function offsetSet(mixed $offset, #[\SensitiveParameter] mixed $value): void
    {
        $this->passOnSet() || $this->new->set($offset, $value);
    }

    public function offsetUnset(mixed $offset): void
    {
        $this->new->offsetUnset($offset);
    }

    public function getIterator(): \Iterator
    {
        return new \ArrayIterator($this->new->all());
    }

    /** An access shows only the first name of a path, so the whole path and its value come from the callers' frames. */
    private function passOnSet(): bool
    {
        // The frames are this method, the access, Arr::set() and the repository's set().
        [2 => $inner, 3 => $outer] = debug_backtrace(DEBUG_BACKTRACE_PROVIDE_OBJECT, 4) + [2 => [], 3 => []];
        if (!($outer['object'] ?? null) instanceof Repository || $outer['function'] !== 'set') {
            return false;
        }
        $this->new->set($outer['args'][0], $inner['args'][2]);
        return true;
    }
}
