<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Facades;

use Cfgstore\ClientInterface;
use Cfgstore\Fake\FakeClient;
use Cfgstore\FlagDetails;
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
        $client = $source->fake($values);
        $config = self::$app->make('config');
        if (ConfigRepository::isEarly($config)) {
            $config->readFrom($source);
        } elseif (!$config instanceof ConfigRepository) {
            self::$app->instance('config', $new = new ConfigRepository($config->all(), $source));
            self::clearResolvedInstance('config');
            ReplacedRepository::connect(self::$app, $config, $new);
        }
        self::clearResolvedInstance(ClientInterface::class);
        return $client;
    }

    /** See Cfgstore\Client::flag(). It reads the revision of config(). */
    public static function flag(
        string $name,
        #[\SensitiveParameter] mixed $default = false,
        mixed $context = null,
    ): mixed {
        // A user in place of the default is refused only if there is no third argument.
        return self::$app->make(Source::class)->flags()->flag(...func_get_args());
    }

    public static function flagDetails(
        string $name,
        #[\SensitiveParameter] mixed $default = false,
        mixed $context = null,
    ): FlagDetails {
        return self::$app->make(Source::class)->flags()->flagDetails(...func_get_args());
    }

    /** @param callable(mixed): ?array<string, mixed> $attributes Gets a scope of Pennant, which may be null. */
    public static function flagAttributesUsing(callable $attributes): void
    {
        self::$app->make(Source::class)->flagAttributes = $attributes(...);
    }

    protected static function getFacadeAccessor(): string
    {
        return ClientInterface::class;
    }
}
