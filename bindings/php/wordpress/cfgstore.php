<?php

/**
 * Plugin Name: cfgstore
 * Description: Takes options from cfgstore. Tools > cfgstore lists them.
 * Requires at least: 6.1
 * Requires PHP: 8.1
 * License: MIT OR Apache-2.0
 *
 * Copy or link this file into wp-content/mu-plugins. wp-config.php loads the rest of the package.
 */

declare(strict_types=1);

if (!defined('ABSPATH')) {
    exit;
}

if (class_exists(Cfgstore\WordPress\Config::class, false) && Cfgstore\WordPress\Config::current() !== null) {
    Cfgstore\WordPress\Plugin::register(Cfgstore\WordPress\Config::current());
} else {
    add_action('all_admin_notices', static function (): void {
        if (current_user_can('manage_options')) {
            echo '<div class="notice notice-error"><p>cfgstore controls no options. Add <code>',
                esc_html("Cfgstore\\WordPress\\Config::load('/your/prefix/');"), '</code> to wp-config.php.</p></div>';
        }
    });
}
