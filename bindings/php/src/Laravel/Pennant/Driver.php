<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Pennant;

use Cfgstore\Exception\UnsupportedException;
use Cfgstore\Laravel\Source;
use Illuminate\Contracts\Container\Container;
use Illuminate\Database\Eloquent\Model;
use Illuminate\Queue\Events\Looping;
use Illuminate\Support\Facades\Event;
use Laravel\Pennant\Contracts;
use Laravel\Pennant\Events\UnknownFeatureResolved;
use Laravel\Pennant\FeatureManager;

/**
 * Gives Pennant the flags of the request's view. It stores nothing for a scope.
 *
 * ModelId names a model. Null has no id, and any other scope has what Pennant makes of it. A `targetingKey` among the
 * attributes replaces the id.
 *
 * A resolver's result is not stored, so a Lottery draws again in each request. Feature::all() includes the stored flags
 * if Pennant has the interface DefinesFeaturesExternally.
 *
 * @internal
 */
class Driver implements Contracts\Driver, Contracts\CanListStoredFeatures
{
    /** @var array<array-key, callable> */
    private array $resolvers = [];

    public function __construct(private readonly Source $source, private readonly FeatureManager $manager)
    {
    }

    public static function create(Container $app, FeatureManager $manager): self
    {
        // Pennant keeps its results after a job that throws, so a retry would not see that a flag was turned off.
        $app->make('events')->listen(Looping::class, static fn () => $manager->flushCache());
        $source = $app->make(Source::class);
        // Only newer versions of Pennant have this interface, through which Feature::all() finds the stored flags.
        return interface_exists(Contracts\DefinesFeaturesExternally::class)
            ? new class ($source, $manager) extends Driver implements Contracts\DefinesFeaturesExternally {
            }
            : new self($source, $manager);
    }

    public function define(string $feature, callable $resolver): void
    {
        $this->resolvers[$feature] = $resolver;
    }

    /** Pennant calls this for each check, so it must not list the store. */
    public function defined(): array
    {
        return array_map(strval(...), array_keys($this->resolvers));
    }

    public function definedFeaturesForScope(mixed $scope): array
    {
        // Pennant leaves it to such a driver to omit the resolvers that take another type of scope.
        $store = $this->manager->store('cfgstore');
        $fits = static function (string $name) use ($store, $scope): bool {
            $feature = $store->instance($name);
            return $store->isResolverValidForScope($feature instanceof \Closure ? $feature : $feature::class, $scope);
        };
        return array_values(array_unique([...array_filter($this->defined(), $fits), ...$this->stored()]));
    }

    public function stored(): array
    {
        $keys = array_keys($this->source->read('flags/') ?? []);
        return array_map(static fn (string $key): string => substr($key, strlen('flags/')), $keys);
    }

    public function getAll(array $features): array
    {
        foreach ($features as $feature => $scopes) {
            $features[$feature] = array_map(fn (mixed $scope): mixed => $this->get((string) $feature, $scope), $scopes);
        }
        return $features;
    }

    public function get(string $feature, mixed $scope): mixed
    {
        $context = ($this->source->flagAttributes?->__invoke($scope) ?? []) + ['targetingKey' => $this->id($scope)];
        // Null accepts variants of every type.
        $flags = $this->source->flags();
        $details = $flags->flagDetails($feature, null, $context);
        if ($details->error === null) {
            return $details->value ?? false;
        }
        if ($details->error !== 'FLAG_NOT_FOUND') {
            // Only flag() throws for the errors that must not pass as "off", such as a flag that may not be read.
            return $flags->flag($feature, null, $context) ?? false;
        }
        if (isset($this->resolvers[$feature])) {
            return $this->resolvers[$feature]($scope);
        }
        if (class_exists(UnknownFeatureResolved::class)) {
            Event::dispatch(new UnknownFeatureResolved($feature, $scope));
        }
        return false;
    }

    public function set(string $feature, mixed $scope, mixed $value): void
    {
        throw self::readOnly($feature, '--add-user or --remove-user');
    }

    public function setForAllScopes(string $feature, mixed $value): void
    {
        throw self::readOnly($feature, '--on, --off or --percentage');
    }

    public function delete(string $feature, mixed $scope): void
    {
        throw self::readOnly($feature, '--remove-user');
    }

    /** Deployments run `pennant:purge` to drop stored results. There are none, and the flags must stay. */
    public function purge(?array $features): void
    {
    }

    private function id(mixed $scope): ?string
    {
        if (!$scope instanceof Model || $scope instanceof Contracts\FeatureScopeSerializeable) {
            return $scope === null ? null : $this->manager->serializeScope($scope);
        }
        return ModelId::of($scope);
    }

    private static function readOnly(string $feature, string $options): UnsupportedException
    {
        return new UnsupportedException(
            "Pennant cannot change the flag \"$feature\" in cfgstore. Use `cfgctl flag set` with $options. "
            . 'In a test, use Cfgstore::fake()->putFlag(), or PENNANT_STORE=array.',
        );
    }
}
