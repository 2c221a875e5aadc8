<?php

// Prints what the Composer package offers to Symfony.

require __DIR__ . '/classes.php';
require 'Symfony/Bundle/FrameworkBundle/autoload.php';
foreach (['Console', 'Lock', 'Messenger', 'Semaphore'] as $name) {
    require_once "Symfony/Component/$name/autoload.php";
}

require_once 'Twig/autoload.php';

describe_classes('/^Cfgstore\\\\Symfony/');

$container = new Symfony\Component\DependencyInjection\ContainerBuilder();
$extension = (new Cfgstore\Symfony\CfgstoreBundle())->getContainerExtension();
$settings = $extension->getConfiguration([], $container)->getConfigTreeBuilder()->buildTree();
foreach (array_keys($settings->getChildren()) as $name) {
    echo "setting {$extension->getAlias()}.$name of Symfony\n";
}

$extension->load([['fake' => []]], $container);
foreach (preg_grep('/^cfgstore/', array_keys($container->getDefinitions())) as $id) {
    echo "service $id is {$container->getDefinition($id)->getClass()}\n";
    echo $container->getDefinition($id)->isPublic() ? "service $id is public\n" : '';
}
// Symfony adds aliases of its own, which begin with a dot.
foreach (preg_grep('/^Cfgstore/', array_keys($container->getAliases())) as $alias) {
    echo "autowiring of $alias gives {$container->getAlias($alias)}\n";
}
foreach (array_keys($container->findTaggedServiceIds('container.env_var_processor')) as $id) {
    foreach ($container->getDefinition($id)->getClass()::getProvidedTypes() as $prefix => $type) {
        echo "env($prefix:NAME) is a $type\n";
    }
}

$stores = $container->get('cfgstore.store_factory');
foreach (['cfgstore://', 'cfgstore://expiring'] as $dsn) {
    echo "lock store $dsn is ", $stores->lockStore($dsn)::class, "\n";
}
echo 'semaphore store cfgstore:// is ', $stores->semaphoreStore('cfgstore://')::class, "\n";
