<?php

// Prints what the Composer package offers to Laravel.

use Illuminate\Contracts\Foundation\MaintenanceMode;
use Illuminate\Support\ServiceProvider;

require __DIR__ . '/classes.php';
require 'Illuminate/autoload.php';
require PACKAGE . '/tests/Foreign/pennant.php';

describe_classes('/^Cfgstore\\\\Laravel/');

$app = new Illuminate\Foundation\Application(getcwd());
$app->instance('config', new Illuminate\Config\Repository([
    'app' => ['maintenance' => ['driver' => 'cfgstore']],
    'cfgstore' => ['fake' => true, 'prefix' => '/shop/'],
]));
$app->register(Illuminate\Cache\CacheServiceProvider::class);
foreach (json_decode(file_get_contents(PACKAGE . '/composer.json'))->extra->laravel->providers as $provider) {
    echo 'provider ', $app->register($provider)::class, "\n";
}
$app->boot();

foreach ([Cfgstore\ClientInterface::class, MaintenanceMode::class] as $name) {
    echo "service $name is ", $app->make($name)::class, "\n";
}
echo 'cache store cfgstore is ', $app->make('cache')->store('cfgstore')->getStore()::class, "\n";

foreach (ServiceProvider::pathsToPublish(group: 'cfgstore') as $file => $target) {
    echo 'the tag cfgstore publishes ', basename($target), "\n";
    foreach (require $file as $name => $default) {
        echo "setting $name of Laravel", is_array($default) ? ' is a list' : ' = ' . json_encode($default), "\n";
        $_SERVER[$variable = 'CFGSTORE_' . strtoupper($name)] = 'given';
        echo (require $file)[$name] === 'given' ? "setting $name of Laravel from \$$variable\n" : '';
    }
}

$artisan = new Illuminate\Console\Application($app, $app->make('events'), '');
foreach ($artisan->setContainerCommandLoader()->all('cfgstore') as $name => $command) {
    echo "artisan $name requires {$command->getDefinition()->getArgumentRequiredCount()}\n";
    foreach ($command->getDefinition()->getArguments() as $argument) {
        echo "artisan $name {$argument->getName()}", $argument->isArray() ? '...' : '', "\n";
    }
    foreach ($command->getDefinition()->getOptions() as $option) {
        echo "artisan $name --{$option->getName()}", $option->isValueRequired() ? ' VALUE' : '', "\n";
    }
}
