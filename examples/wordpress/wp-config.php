<?php

// With Composer, this is vendor/autoload.php.
require_once __DIR__ . '/cfgstore/autoload.php';

$table_prefix = 'wp_';

// Every constant comes from the store. Keys below /blog/local/ hide those below /blog/base/.
Cfgstore\WordPress\Config::load(['/blog/local/', '/blog/base/']);

require_once ABSPATH . 'wp-settings.php';
