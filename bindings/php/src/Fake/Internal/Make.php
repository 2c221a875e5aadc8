<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\StoreException;

/**
 * Creates the objects that have no public constructor, whether the extension or the polyfill declares their class.
 *
 * @internal
 */
final class Make
{
    /**
     * @template T of object
     *
     * @param class-string<T>      $class
     * @param array<string, mixed> $properties
     *
     * @return T
     */
    public static function data(string $class, array $properties): object
    {
        $reflection = new \ReflectionClass($class);
        $object = $reflection->newInstanceWithoutConstructor();
        foreach ($properties as $name => $value) {
            $reflection->getProperty($name)->setValue($object, $value);
        }
        return $object;
    }

    public static function retryable(StoreException $error): StoreException
    {
        (new \ReflectionProperty(StoreException::class, 'retryable'))->setValue($error, true);
        return $error;
    }
}
