<?php

/** Loads the package without Composer. PHP asks for a class of polyfill/ only if the extension is not loaded. */

declare(strict_types=1);

spl_autoload_register(static function (string $class): void {
    if (!str_starts_with($class, 'Cfgstore\\')) {
        return;
    }
    foreach (['src', 'polyfill'] as $folder) {
        $file = __DIR__ . "/$folder" . strtr(substr($class, strlen('Cfgstore')), '\\', '/') . '.php';
        if (is_file($file)) {
            require $file;
            return;
        }
    }
});

require_once __DIR__ . '/src/Laravel/before-providers.php';
