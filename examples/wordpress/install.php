<?php

/** Installs WordPress in the current folder, and prints the administrator's password. usage: install.php URL */

declare(strict_types=1);

define('WP_INSTALLING', true);
define('WP_SITEURL', $argv[1]);
require getcwd() . '/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';

echo wp_install('My Site', 'admin', 'admin@example.org', false)['password'];
