<?php

/** Takes the place of Composer's autoloader, so that the example runs from a checkout with Debian's Symfony. */

declare(strict_types=1);

$symfony = getenv('CFGSTORE_FRAMEWORK')
    ?: throw new RuntimeException('Set CFGSTORE_FRAMEWORK=$(scripts/fetch/get-framework.sh symfony forky).');
require_once "$symfony/autoload.php";
require_once __DIR__ . '/../../bindings/php/autoload.php';
foreach (['Framework', 'Twig', 'WebProfiler'] as $name) {
    require_once "Symfony/Bundle/{$name}Bundle/autoload.php";
}
foreach (['Console', 'Lock', 'Messenger', 'Semaphore', 'Yaml'] as $name) {
    require_once "Symfony/Component/$name/autoload.php";
}

spl_autoload_register(static function (string $class): void {
    if (str_starts_with($class, 'Shop\\') && is_file($file = __DIR__ . '/src/' . substr($class, 5) . '.php')) {
        require $file;
    }
});
