<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony\App;

use Symfony\Component\Config\Loader\LoaderInterface;

/** The example application, with the tests' probes and one further file of settings. */
final class Kernel extends \Shop\Kernel
{
    public function registerContainerConfiguration(LoaderInterface $loader): void
    {
        parent::registerContainerConfiguration($loader);
        $loader->load(__DIR__ . '/config.yaml');
        if (getenv('APP_SETTINGS')) {
            $loader->load(getenv('APP_SETTINGS'));
        }
    }
}
