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

    /** Returns false if Laravel's alias loader has been replaced already. */
    public static function install(): bool
    {
        $loader = AliasLoader::getInstance();
        if ($loader::class !== AliasLoader::class) {
            return false;
        }
        AliasLoader::setInstance(new self($loader));
        return true;
    }

    public function register(): void
    {
        EarlyRepository::install(Container::getInstance());
        parent::register();
    }
}
