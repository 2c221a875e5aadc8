<?php

return [
    'name' => env('APP_NAME', 'Laravel'),
    'env' => env('APP_ENV', 'production'),
    'debug' => env('APP_DEBUG', false),
    'key' => env('APP_KEY'),
    'sender' => env('MAIL_FROM_NAME'),
    'providers' => Illuminate\Support\ServiceProvider::defaultProviders()->merge([App\Routes::class])->toArray(),
];
