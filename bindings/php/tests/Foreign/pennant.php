<?php

declare(strict_types=1);

// What the driver uses of Laravel Pennant, which Debian lacks.
// phpcs:disable PSR1.Classes.ClassDeclaration.MultipleClasses

namespace Laravel\Pennant\Contracts {
    interface Driver
    {
        public function define(string $feature, callable $resolver): void;

        public function defined(): array;

        public function get(string $feature, mixed $scope): mixed;

        public function getAll(array $features): array;

        public function set(string $feature, mixed $scope, mixed $value): void;

        public function setForAllScopes(string $feature, mixed $value): void;

        public function delete(string $feature, mixed $scope): void;

        public function purge(?array $features): void;
    }

    interface CanListStoredFeatures
    {
        public function stored(): array;
    }

    if (!getenv('OLDER_PENNANT')) {
        interface DefinesFeaturesExternally
        {
            public function definedFeaturesForScope(mixed $scope): array;
        }
    }
}

namespace Laravel\Pennant\Events {
    final class UnknownFeatureResolved
    {
        public function __construct(public string $feature, public mixed $scope)
        {
        }
    }
}

namespace Laravel\Pennant {
    /** It also stands for the object that Pennant puts around a driver. */
    final class FeatureManager
    {
        public int $flushes = 0;
        private array $creators = [];
        private ?Contracts\Driver $driver = null;

        public function extend(string $name, \Closure $creator): void
        {
            $this->creators[$name] = $creator->bindTo($this, $this);
        }

        public function store(string $name): self
        {
            $this->driver ??= $this->creators[config("pennant.stores.$name.driver")](app(), []);
            return $this;
        }

        public function getDriver(): Contracts\Driver
        {
            return $this->driver;
        }

        public function serializeScope(string|int $scope): string
        {
            return (string) $scope;
        }

        public function flushCache(): void
        {
            $this->flushes++;
        }

        public function instance(string $name): \Closure
        {
            return fn (): string => $name;
        }

        public function isResolverValidForScope(\Closure $resolver, mixed $scope): bool
        {
            return $resolver() !== 'for-teams';
        }
    }

    final class PennantServiceProvider extends \Illuminate\Support\ServiceProvider
    {
        public function register(): void
        {
            $this->app->singleton(FeatureManager::class);
            $this->mergeConfigFrom(__DIR__ . '/pennant-config.php', 'pennant');
        }
    }
}
