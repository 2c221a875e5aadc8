<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Illuminate\Container\Container;
use Illuminate\Foundation\AliasLoader;

/**
 * Installs EarlyRepository in every application of a process. They share one alias loader, which Laravel's test cases
 * do not reset, and each calls its register() after loading the configuration and before registering the providers.
 *
 * @internal
 */
final class AliasLoaderHook extends AliasLoader
{
    private function __construct(AliasLoader $original)
    {
        // The original may already be one of PHP's autoloaders, and anybody may have kept it.
        $this->aliases = &$original->aliases;
        $this->registered = &$original->registered;
    }

    public static function install(): void
    {
        $loader = AliasLoader::getInstance();
        if ($loader::class === AliasLoader::class) {
            AliasLoader::setInstance(new self($loader));
        }
    }

    public function register(): void
    {
        parent::register();
        EarlyRepository::install(Container::getInstance());
    }
}
