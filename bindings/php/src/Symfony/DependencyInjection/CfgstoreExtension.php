<?php

declare(strict_types=1);

namespace Cfgstore\Symfony\DependencyInjection;

use Cfgstore\ClientInterface;
use Cfgstore\Connection;
use Cfgstore\ExtendedClientInterface;
use Cfgstore\ExtendedReaderInterface;
use Cfgstore\LockRunnerInterface;
use Cfgstore\ReaderInterface;
use Cfgstore\Symfony\Clients;
use Cfgstore\Symfony\Config;
use Cfgstore\Symfony\EnvVarProcessor;
use Cfgstore\Symfony\Lock\StoreFactory;
use Cfgstore\Symfony\Profiler\ReadCollector;
use Cfgstore\Symfony\Profiler\ReadLog;
use Cfgstore\Symfony\TwigExtension;
use Cfgstore\Symfony\UnitListener;
use Cfgstore\ValueWatchFactoryInterface;
use Symfony\Component\DependencyInjection\Argument\ServiceClosureArgument;
use Symfony\Component\DependencyInjection\ContainerBuilder;
use Symfony\Component\DependencyInjection\Extension\Extension;
use Symfony\Component\DependencyInjection\Reference;
use Twig\Extension\AbstractExtension;

/**
 * Defines the bundle's services. They get their client through a closure, because `cache:warmup` builds services on
 * machines that lack the PHP extension.
 */
final class CfgstoreExtension extends Extension
{
    /** @param array<array<string, mixed>> $configs */
    public function load(array $configs, ContainerBuilder $container): void
    {
        $options = $this->processConfiguration(new Configuration(), $configs);
        // The value of an environment variable is known only at run time.
        $isKnown = static fn (mixed $value): bool => $container->resolveEnvPlaceholders($value) === $value;
        Connection::check(array_filter($options, $isKnown));
        $container->register('cfgstore.clients', Clients::class)->setPublic(true)->setArguments([
            $options,
            '%env(default::CFGSTORE_FAKE)%',
            '%env(default::CFGSTORE_REQUIRE_ENDPOINTS)%',
            ...array_map(
                static fn (string $name): string => $container->hasParameter($name) ? "%$name%" : '',
                ['kernel.environment', 'kernel.project_dir', 'kernel.cache_dir'],
            ),
        ]);
        foreach (['cfgstore.client' => 'open', 'cfgstore.state' => 'state'] as $id => $method) {
            $container->register($id, ClientInterface::class)
                ->setFactory([new Reference('cfgstore.clients'), $method])
                ->setPublic(true);
        }
        $clientTypes = [
            ClientInterface::class,
            ExtendedClientInterface::class,
            ValueWatchFactoryInterface::class,
            LockRunnerInterface::class,
        ];
        foreach ($clientTypes as $type) {
            $container->setAlias($type, 'cfgstore.client');
            $container->registerAliasForArgument('cfgstore.state', $type, 'state');
        }

        $client = new ServiceClosureArgument(new Reference('cfgstore.client'));
        $config = new Reference('cfgstore.config');
        $services = new Reference('service_container');

        $container->register('cfgstore.config', Config::class)->setArguments([$client])->setPublic(true);
        $container->setAlias(ReaderInterface::class, 'cfgstore.config');
        $container->setAlias(ExtendedReaderInterface::class, 'cfgstore.config');
        $container->setAlias(Config::class, 'cfgstore.config');

        $container->register('cfgstore.env_var_processor', EnvVarProcessor::class)
            ->setArguments([$config, $services])
            ->addTag('container.env_var_processor');

        $container->register('cfgstore.unit_listener', UnitListener::class)
            ->setArguments([$client, $config, new Reference('request_stack'), $services])
            ->addTag('kernel.event_subscriber');

        $container->register('cfgstore.store_factory', StoreFactory::class)
            ->setArguments([new ServiceClosureArgument(new Reference('cfgstore.state'))]);

        if (class_exists(AbstractExtension::class)) {
            // A later extension replaces a function, so an application keeps a flag() of its own.
            $container->register('cfgstore.twig_extension', TwigExtension::class)
                ->setArguments([$config])
                ->addTag('twig.extension', ['priority' => 100]);
        }

        // Without the profiler nothing refers to these two, and the compiler removes them.
        $container->register('cfgstore.read_log', ReadLog::class);
        $container->register('cfgstore.data_collector', ReadCollector::class)
            ->setArguments([new Reference('cfgstore.read_log')])
            ->addTag('data_collector', ['id' => 'cfgstore', 'template' => '@Cfgstore/profiler.html.twig']);
    }
}
