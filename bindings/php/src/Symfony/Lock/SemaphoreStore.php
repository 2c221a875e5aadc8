<?php

declare(strict_types=1);

namespace Cfgstore\Symfony\Lock;

use Cfgstore\Exception\KeyNotFoundException;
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
 *
 * Each call reads all holders of its semaphore.
 */
final class SemaphoreStore extends Store implements PersistingStoreInterface
{
    public function save(Key $key, float $ttlInSecond): void
    {
        // Callers poll a full semaphore. That must cause no writes, nor claims that stand in the way of others.
        $this->client()->sync();
        if ($this->fits($key)) {
            $this->client()->put(self::claim($key), $key->getWeight(), ttl: ExpiringKey::ttl($ttlInSecond));
            if ($this->fits($key)) {
                return;
            }
            $this->delete($key);
        }
        throw new SemaphoreAcquiringException($key, 'its limit is reached');
    }

    public function putOffExpiration(Key $key, float $ttlInSecond): void
    {
        try {
            if ($this->exists($key)) {
                $this->client()->expire(self::claim($key), ExpiringKey::ttl($ttlInSecond));

                return;
            }
        } catch (KeyNotFoundException) {
            // The claim expired between the two calls.
        }
        throw new SemaphoreExpiredException($key, 'acquire it again');
    }

    public function exists(Key $key): bool
    {
        $this->client()->sync();

        // A write whose response was lost can leave a claim that was never admitted.
        return $this->fits($key) && $this->client()->has(self::claim($key));
    }

    public function delete(Key $key): void
    {
        $this->client()->delete(self::claim($key));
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
            if ($view->entry($claim)->createRevision < $created) {
                $free -= (int) $weight;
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
