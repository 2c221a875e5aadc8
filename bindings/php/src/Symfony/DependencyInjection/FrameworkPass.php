<?php

declare(strict_types=1);

namespace Cfgstore\Symfony\DependencyInjection;

use Cfgstore\Symfony\Lock\SemaphoreStore;
use Symfony\Component\DependencyInjection\Compiler\CompilerPassInterface;
use Symfony\Component\DependencyInjection\ContainerBuilder;
use Symfony\Component\DependencyInjection\Definition;
use Symfony\Component\DependencyInjection\Reference;
use Symfony\Component\Lock;
use Symfony\Component\Semaphore;

/** Connects the bundle to those optional parts of the framework that the application uses. */
final class FrameworkPass implements CompilerPassInterface
{
    public function process(ContainerBuilder $container): void
    {
        $stores = new Reference('cfgstore.store_factory');

        // Symfony's factories have no hook for another scheme, and a DSN in a variable is only known at run time.
        foreach ($container->getDefinitions() as $definition) {
            if ($definition->getFactory() === [Lock\Store\StoreFactory::class, 'createStore']) {
                $definition->setFactory([$stores, 'lockStore']);
            } elseif ($definition->getFactory() === [Semaphore\Store\StoreFactory::class, 'createStore']) {
                $definition->setFactory([$stores, 'semaphoreStore']);
            }
        }

        // Symfony 5.4 has no setting for semaphores, and later versions have no default store.
        if (class_exists(Semaphore\SemaphoreFactory::class) && !$container->has(Semaphore\SemaphoreFactory::class)) {
            $store = new Definition(SemaphoreStore::class, ['cfgstore://']);
            $container->register(Semaphore\SemaphoreFactory::class, Semaphore\SemaphoreFactory::class)
                ->setArguments([$store->setFactory([$stores, 'semaphoreStore'])]);
        }

        if ($container->has('profiler')) {
            $container->getDefinition('cfgstore.config')->addArgument(new Reference('cfgstore.read_log'));
        }
    }
}
