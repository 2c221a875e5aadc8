<?php

// Prints what the Composer package offers without a framework, and to WordPress. Laravel's folder supplies PSR-16.

use Cfgstore\Connection;

require __DIR__ . '/classes.php';
require 'Psr/SimpleCache/autoload.php';
require PACKAGE . '/tests/Foreign/open-feature.php';

describe_classes('/^Cfgstore\\\\(?!Laravel|Symfony)/');

$manifest = json_decode(file_get_contents(PACKAGE . '/composer.json'));
echo "package $manifest->name requires ", json_encode($manifest->require), "\n";
foreach (['autoload.php', 'stubs/cfgstore.php', 'wordpress/cfgstore.php'] as $file) {
    echo is_file(PACKAGE . "/$file") ? "file $file\n" : '';
}
// Connection ignores unknown options, so one exists if a value of the wrong type is refused.
foreach (['prefix', 'layers', 'merge', 'endpoints', 'state_prefix', 'fake', 'fake_file', 'fake_store'] as $name) {
    try {
        Connection::state([$name => new stdClass()] + ['fake' => []]);
        Connection::check([$name => new stdClass()]);
    } catch (Cfgstore\Exception\InvalidArgumentException) {
        echo "option $name of Connection\n";
    }
}
$source = implode(array_map(file_get_contents(...), glob(PACKAGE . '/src/WordPress/*.php')));
preg_match_all("/(?:do_action|apply_filters)\('(cfgstore\w+)'/", $source, $hooks);
foreach ($hooks[1] as $name) {
    echo "hook $name of WordPress\n";
}
