<?php

namespace App;

use Illuminate\Http\JsonResponse;
use Illuminate\Routing\Router;
use Illuminate\Support\ServiceProvider;

final class ShopProvider extends ServiceProvider
{
    public function boot(Router $router): void
    {
        $router->get('/', fn (): JsonResponse => new JsonResponse(config('shop.theme')));
    }
}
