<?php

return [
    // The keys that config() reads: one prefix such as /shop/prod/, or layers such as /shop/prod/,/shop/base/.
    // Set only one of the two. Without either, or a fake, config() reads only the files. A mistake in these settings,
    // such as nested layers or a missing slash, fails config:cache.
    'prefix' => env('CFGSTORE_PREFIX'),
    'layers' => env('CFGSTORE_LAYERS'),

    // Whether a layer's document is merged into those of later layers, instead of hiding them.
    'merge' => env('CFGSTORE_MERGE', false),

    // The default is cfgstore.endpoints in php.ini.
    'endpoints' => env('CFGSTORE_ENDPOINTS'),

    // Whether a host without endpoints fails, instead of starting a store of its own. The default is in php.ini.
    'require_endpoints' => env('CFGSTORE_REQUIRE_ENDPOINTS'),

    // The prefix of locks, cached values and maintenance mode. For /shop/prod/, the default is /shop/prod.state/.
    // Several layers have no default: set the same one on all hosts.
    'state_prefix' => env('CFGSTORE_STATE_PREFIX'),

    // Whether `artisan down` and `artisan up` apply to all hosts. The maintenance driver `cfgstore` does the same.
    // Maintenance mode ends by itself after ten years.
    'maintenance' => env('CFGSTORE_MAINTENANCE', false),

    // A directory, an array of values, or true for none, in place of the store, and a file for that fake's locks.
    // With a directory, that file is in storage/framework/cache by default, except in tests; false means none.
    // Paths are relative to the application.
    'fake' => env('CFGSTORE_FAKE'),
    'fake_file' => env('CFGSTORE_FAKE_FILE'),

    // These artisan commands read only the files, so they work without a store and without the extension.
    // A name may have a `*`. Commands such as test, make:*, view:cache, event:cache and storage:link also work without
    // the extension, but use the store if it is loaded. So does optimize:clear, unless the default cache is cfgstore.
    // All others need the store or a fake.
    'offline_commands' => [
        'clear-compiled', 'completion', 'config:cache', 'config:clear', 'event:clear', 'help', 'key:generate', 'list',
        'package:discover', 'route:clear', 'vendor:publish',
    ],
];
