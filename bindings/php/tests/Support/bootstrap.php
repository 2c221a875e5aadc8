<?php

/** Loads the package, the tests' own classes and the include path of the framework. ../conftest.py runs it. */

declare(strict_types=1);

require_once __DIR__ . '/../../autoload.php';

spl_autoload_register(static function (string $class): void {
    $namespace = 'Cfgstore\\Tests\\';
    $file = dirname(__DIR__) . '/' . strtr(substr($class, strlen($namespace)), '\\', '/') . '.php';
    if (str_starts_with($class, $namespace) && is_file($file)) {
        require $file;
    }
});

if (getenv('CFGSTORE_FRAMEWORK')) {
    require_once getenv('CFGSTORE_FRAMEWORK') . '/autoload.php';
}
