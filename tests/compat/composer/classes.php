<?php

// Loads the Composer package without the extension, and the framework whose folder is the script's argument.

const PACKAGE = __DIR__ . '/../../../bindings/php';

require "$argv[1]/autoload.php";
require PACKAGE . '/autoload.php';
require __DIR__ . '/../reflection.php';

function is_ours(string $class): bool
{
    return str_starts_with($class, 'Cfgstore\\');
}

function is_internal(Reflector $item): bool
{
    return str_contains((string) $item->getDocComment(), '@internal');
}

/** A method of a framework's contract follows from the class's bases. One that needs an internal class is internal. */
function is_own_method(ReflectionMethod $method, array $contracts): bool
{
    $required = array_slice($method->getParameters(), 0, $method->getNumberOfRequiredParameters());
    foreach ($required as $parameter) {
        $type = (string) $parameter->getType();
        if (is_ours($type) && class_exists($type) && is_internal(new ReflectionClass($type))) {
            return false;
        }
    }
    $isInherited = array_filter($contracts, fn (string $base) => method_exists($base, $method->name));
    return str_starts_with((string) $method->getFileName(), realpath(PACKAGE)) && !$isInherited;
}

/** Describes the classes whose names match, except for what is private or marked as internal. */
function describe_classes(string $pattern): void
{
    $files = new RecursiveIteratorIterator(new RecursiveDirectoryIterator(PACKAGE));
    $source = '#/php/(?:src|polyfill)((?:/[A-Z]\w*)+)\.php$#';
    foreach (new RegexIterator($files, $source, RegexIterator::GET_MATCH) as $found) {
        $name = 'Cfgstore' . strtr($found[1], '/', '\\');
        if (!preg_match($pattern, $name) || is_internal($class = new ReflectionClass($name))) {
            continue;
        }
        $bases = [...class_parents($name), ...$class->getInterfaceNames()];
        $contracts = array_filter($bases, fn (string $base) => !is_ours($base));
        describe_class($class, fn (Reflector $item) => match (true) {
            // What a framework's own classes inherit differs between its versions.
            $item instanceof ReflectionClass => is_ours($item->name)
                ? !is_internal($item)
                : !array_filter($contracts, fn (string $base) => is_subclass_of($base, $item->name)),
            !$item->isPublic() || !is_ours($item->class) || is_internal($item) => false,
            default => !$item instanceof ReflectionMethod || is_own_method($item, $contracts),
        });
    }
}
