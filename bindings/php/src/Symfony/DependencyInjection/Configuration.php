<?php

declare(strict_types=1);

namespace Cfgstore\Symfony\DependencyInjection;

use Symfony\Component\Config\Definition\Builder\TreeBuilder;
use Symfony\Component\Config\Definition\ConfigurationInterface;

/**
 * The bundle's settings, which are the options of Cfgstore\Connection.
 *
 * `layers` is a list, or a string with commas. `require_endpoints` and `fake` default to the variables
 * CFGSTORE_REQUIRE_ENDPOINTS and CFGSTORE_FAKE. Invalid settings fail cache:warmup, but one that comes from an
 * environment variable is checked at its first use.
 */
final class Configuration implements ConfigurationInterface
{
    public function getConfigTreeBuilder(): TreeBuilder
    {
        $tree = new TreeBuilder('cfgstore');
        $settings = $tree->getRootNode()->children();
        $settings->scalarNode('prefix')->info('Prepended to every key, for example /shop/prod/.');
        // An array node would refuse an environment variable, join the lists of several files, and rewrite dashes.
        $settings->variableNode('layers')->info('Prefixes in place of "prefix". The first that has a key wins.');
        $settings->booleanNode('merge')->info('Whether the documents of the layers are merged.');
        $settings->variableNode('endpoints')->info('The agent or the members, in place of cfgstore.endpoints.');
        $settings->scalarNode('require_endpoints')->info('Whether a host without endpoints fails.');
        $settings->scalarNode('state_prefix')->info('The prefix of locks and semaphores.');
        $settings->variableNode('fake')->info('For tests: values, or a directory of files, in place of the store.');

        return $tree;
    }
}
