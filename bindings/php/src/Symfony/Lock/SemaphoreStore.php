<?php

declare(strict_types=1);

namespace Cfgstore\Symfony\Lock;

use Cfgstore\ExpiringKey;
use Symfony\Component\Semaphore\Exception\SemaphoreAcquiringException;
use Symfony\Component\Semaphore\Exception\SemaphoreExpiredException;
use Symfony\Component\Semaphore\Key;
use Symfony\Component\Semaphore\PersistingStoreInterface;

/**
 * Semaphores with weights and a TTL. Each caller writes a claim: an expiring key whose value is its weight.
 *
 * A claim is admitted if it fits into the limit together with all older claims. Those can only go away, so an admitted
 * claim stays admitted, and the admitted claims never exceed the limit.
 */
final class SemaphoreStore extends Store implements PersistingStoreInterface
{
    public function save(Key $key, float $ttlInSecond): void
    {
        // Callers poll a full semaphore. That must cause no writes, nor claims that stand in the way of others.
        $this->client()->sync();
        $this->deleteEndedClaims($key);
        if ($this->fits($key)) {
            $this->own($key)->put((string) $key->getWeight(), $ttlInSecond);
            if ($this->fits($key)) {
                return;
            }
            $this->delete($key);
        }
        throw new SemaphoreAcquiringException($key, 'its limit is reached');
    }

    public function putOffExpiration(Key $key, float $ttlInSecond): void
    {
        $claim = $this->own($key);
        $prolong = fn (?string $weight, int $revision): bool
            => $weight !== null && $this->fits($key) && $claim->put($weight, $ttlInSecond, $revision);
        if (!$claim->change($prolong)) {
            throw new SemaphoreExpiredException($key, 'acquire it again');
        }
    }

    public function exists(Key $key): bool
    {
        $this->client()->sync();

        // A write whose response was lost can leave a claim that was never admitted.
        return $this->fits($key) && $this->own($key)->bytes() !== null;
    }

    public function delete(Key $key): void
    {
        $this->own($key)->delete();
    }

    /** To ignore such a claim would not do, because its holder's call to prolong it may be under way. */
    private function deleteEndedClaims(Key $key): void
    {
        foreach (array_keys($this->client()->all(self::folder($key))) as $name) {
            $claim = new ExpiringKey($this->client(), $name);
            if (!str_ends_with($name, ExpiringKey::END_SUFFIX) && $claim->bytes() === null) {
                $claim->change(static fn (?string $weight, int $at): bool => $weight === null && $claim->delete($at));
            }
        }
    }

    private function own(Key $key): ExpiringKey
    {
        return new ExpiringKey($this->client(), self::claim($key));
    }

    /** Returns whether the weight fits beside the older claims. Without a claim of its own, all are older. */
    private function fits(Key $key): bool
    {
        $view = $this->client()->view();
        $claims = $view->all(self::folder($key));
        $own = self::claim($key);
        $created = isset($claims[$own]) ? $view->entry($own)->createRevision : PHP_INT_MAX;
        $free = $key->getLimit() - $key->getWeight();
        foreach ($claims as $claim => $weight) {
            if (is_int($weight) && $view->entry($claim)->createRevision < $created) {
                $free -= $weight;
            }
        }

        return $free >= 0;
    }

    private static function folder(Key $key): string
    {
        return 'symfony/semaphores/' . self::name($key) . '/';
    }

    private static function claim(Key $key): string
    {
        return self::folder($key) . self::owner($key);
    }
}
