<?php

use Illuminate\Support\Facades\Route;

Route::get('/name', fn () => ['name' => config('app.name')]);

// The benchmark checks with this route that a site runs as its row says.
Route::get('/state', fn () => [
    'pid' => getmypid(),
    'key' => config('app.key'),
    'is_cached' => app('config_loaded_from_cache'),
    'is_linked' => getenv('ONLY_IN_STORE') !== false,
    'has_package' => app()->providerIsLoaded(Cfgstore\Laravel\CfgstoreServiceProvider::class),
    'is_opcache_full' => opcache_get_status(false)['cache_full'],
]);
