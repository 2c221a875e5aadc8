<?php

/**
 * Laravel gives a package no way to run before the providers of other packages. But it loads ProviderRepository just
 * before it registers them, and an autoloader can notice that.
 */

declare(strict_types=1);

spl_autoload_register(static function (string $class): void {
    if ($class === Illuminate\Foundation\ProviderRepository::class) {
        Cfgstore\Laravel\EarlyRepository::install(Illuminate\Container\Container::getInstance());
    }
}, prepend: true);
