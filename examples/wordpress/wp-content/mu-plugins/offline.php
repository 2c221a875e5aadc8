<?php

/**
 * Plugin Name: Offline
 * Description: Keeps the example from sending mail or requests, even to itself.
 */

declare(strict_types=1);

add_filter('pre_wp_mail', '__return_false');
add_filter('pre_http_request', static fn (): array => [
    'response' => ['code' => 503, 'message' => 'The example is offline'],
    'headers' => [],
    'cookies' => [],
    'body' => '',
]);
