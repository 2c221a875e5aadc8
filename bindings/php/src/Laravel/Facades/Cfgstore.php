<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Facades;

use Cfgstore\ClientInterface;
use Cfgstore\Fake\FakeClient;
use Cfgstore\Laravel\ConfigRepository;
use Cfgstore\Laravel\ReplacedRepository;
use Cfgstore\Laravel\Source;
use Illuminate\Support\Facades\Facade;

/**
 * The client of the application's prefix or layers.
 *
 * @mixin ClientInterface
 */
final class Cfgstore extends Facade
{
    /**
     * Replaces the store with a fake: for config(), this facade, the container, locks and maintenance mode.
     *
     * @param array<string, mixed>|string $values Values by key, or a directory.
     */
    public static function fake(#[\SensitiveParameter] array|string $values = []): FakeClient
    {
        $source = self::$app->make(Source::class);
        $config = self::$app->make('config');
        if (!$config instanceof ConfigRepository) {
            self::$app->instance('config', $new = new ConfigRepository($config->all(), $source));
            self::clearResolvedInstance('config');
            ReplacedRepository::connect(self::$app, $config, $new);
        }
        self::clearResolvedInstance(ClientInterface::class);
        return $source->fake($values);
    }

    protected static function getFacadeAccessor(): string
    {
        return ClientInterface::class;
    }
}
