<?php

declare(strict_types=1);

namespace Cfgstore\Symfony;

use Cfgstore\Symfony\DependencyInjection\FrameworkPass;
use Symfony\Component\DependencyInjection\ContainerBuilder;
use Symfony\Component\HttpKernel\Bundle\Bundle;

/** The bundle for Symfony 5.4 to 7. See docs/env/symfony.md. */
final class CfgstoreBundle extends Bundle
{
    public function boot(): void
    {
        // The application may create a client of its own before it uses one of the bundle.
        if ($this->container->has('cfgstore.clients')) {
            $this->container->get('cfgstore.clients')->requireEndpoints();
        }
    }

    public function build(ContainerBuilder $container): void
    {
        $container->addCompilerPass(new FrameworkPass());
    }
}
