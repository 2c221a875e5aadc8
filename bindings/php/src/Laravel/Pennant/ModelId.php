<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Pennant;

use Illuminate\Database\ClassMorphViolationException;
use Illuminate\Database\Eloquent\Model;
use Illuminate\Database\Eloquent\Relations\Relation;
use Illuminate\Support\Str;

/**
 * The id of a model: `42` for a User, and `sales_team:7` for a SalesTeam. People type these ids, so they are shorter
 * than Pennant's `App\Models\User|42`.
 *
 * An id decides a bucket, so an alias in the morph map is added only where two classes have the same name, as in
 * `staff.user:42`. The alias alone could be the name of a third class.
 *
 * @internal
 */
final class ModelId
{
    public static function of(Model $model): ?string
    {
        if ($model->getKey() === null) {
            return null;
        }
        /** @var array<array-key, string> $map */
        $map = Relation::morphMap();
        $class = self::mappedClass($model);
        $name = self::name($class);
        if ($map !== [] && !self::ownsName($class, $map)) {
            $alias = array_search($class, $map, true);
            $name = strtr($alias === false ? $class : (string) $alias, '\\', '.') . ".$name";
        }
        return ($name === 'user' ? '' : "$name:") . (string) $model->getKey();
    }

    /**
     * A contested name belongs to the class that has it as its alias, or else to the application's user model.
     *
     * @param array<array-key, string> $map
     */
    private static function ownsName(string $class, array $map): bool
    {
        $name = self::name($class);
        if (isset($map[$name]) && self::name($map[$name]) === $name) {
            return $map[$name] === $class;
        }
        /** @var string|null $user */
        $user = config('auth.providers.users.model');
        if (is_string($user) && self::name($user) === $name && is_subclass_of($user, Model::class)) {
            return self::mappedClass((new \ReflectionClass($user))->newInstance()) === $class;
        }
        $isRival = static fn (string $other): bool => $other !== $class && self::name($other) === $name;
        return array_filter($map, $isRival) === [];
    }

    /** A subclass that reports the alias of its parent is the same model. */
    private static function mappedClass(Model $model): string
    {
        try {
            return Relation::getMorphedModel($model->getMorphClass()) ?? $model::class;
        } catch (ClassMorphViolationException) {
            return $model::class;
        }
    }

    private static function name(string $class): string
    {
        return Str::snake(class_basename($class));
    }
}
