<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Illuminate\Config\Repository;
use Illuminate\Foundation\Application;
use Illuminate\Support\ServiceProvider;

/**
 * Connects those who took Laravel's repository before it was replaced, such as the session manager, to the new one.
 *
 * Services and providers get the new object. Closures, readonly properties and other holders cannot be reached, and
 * keep the old one; see ConfigRepository::shareItemsWith().
 *
 * @internal
 */
final class ReplacedRepository
{
    /** Returns whether anybody, including the caller, still holds the old repository. */
    public static function connect(Application $app, object $old, ConfigRepository $new): bool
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
        $weak = \WeakReference::create($old);
        unset($old, $services, $one);
        if (($old = $weak->get()) instanceof Repository) {
            $new->shareItemsWith($old);
        }
        return $old !== null;
    }

    /**
     * Returns the argument of set() that turns one array of items into another.
     *
     * @param array<array-key, mixed> $old
     * @param array<array-key, mixed> $new
     *
     * @return array<array-key, mixed>
     */
    public static function changes(array $old, array $new, string $prefix = ''): array
    {
        $changes = [];
        foreach ($new as $name => $value) {
            if (array_key_exists($name, $old) && $old[$name] === $value) {
                continue;
            }
            // No path can name this item, so its whole map was set.
            if ($prefix !== '' && str_contains("$name", '.')) {
                return [substr($prefix, 0, -1) => $new];
            }
            $was = ($old[$name] ?? null) instanceof SealedItem ? [] : $old[$name] ?? [];
            $isExtended = is_array($was) && is_array($value) && !array_is_list($value) && !array_diff_key($was, $value);
            $changes += $isExtended ? self::changes($was, $value, "$prefix$name.") : ["$prefix$name" => $value];
        }
        return $changes;
    }
}
