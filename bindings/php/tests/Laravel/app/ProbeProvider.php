<?php

declare(strict_types=1);

namespace App;

use Cfgstore\Laravel\Facades\Cfgstore;
use Illuminate\Routing\Router;
use Illuminate\Support\ServiceProvider;

/** Does what packages do with the configuration, and lets the tests look inside a request. */
final class ProbeProvider extends ServiceProvider
{
    public function register(): void
    {
        $this->mergeConfigFrom(__DIR__ . '/defaults.php', 'widget');
        config(['copy.early' => config('shop.payment')]);
    }

    public function boot(Router $router): void
    {
        config()->set('copy.late', config('shop.payment.api_key'));
        $router->get('/config', fn () => [config($_GET['key'])]);
        $router->get('/write', function (): array {
            Cfgstore::put('mail/from', 'new');
            dispatch(new ProbeJob('sync'))->onConnection('sync');
            return [config('mail.from'), Cfgstore::get('mail/from')];
        });
        $this->app->make('queue')->after(function (): void {
            $this->app->runningInConsole() && print('after ' . config('shop.n') . "\n");
        });
    }
}
