<?php

declare(strict_types=1);

namespace Cfgstore\Symfony\Lock;

use Cfgstore\ClientInterface;
use Symfony\Component\Lock;
use Symfony\Component\Semaphore;

/**
 * Creates the stores of `framework.lock` and `framework.semaphore`. Other schemes go to Symfony's own factories.
 *
 * Both settings accept `cfgstore://`, also in a variable such as LOCK_DSN. Named locks may use different stores.
 */
final class StoreFactory
{
    /** @param \Closure(): ClientInterface $state */
    public function __construct(private readonly \Closure $state)
    {
    }

    public function lockStore(#[\SensitiveParameter] mixed $dsn): Lock\PersistingStoreInterface
    {
        return match (true) {
            !self::isOurs($dsn) => Lock\Store\StoreFactory::createStore($dsn),
            $dsn === 'cfgstore://' => new LockStore($this->state),
            $dsn === 'cfgstore://expiring' => new ExpiringLockStore($this->state),
            default => throw new Lock\Exception\InvalidArgumentException(
                'The DSN of a cfgstore lock is "cfgstore://" or "cfgstore://expiring". '
                . 'Name the store in the setting cfgstore.endpoints.'
            ),
        };
    }

    public function semaphoreStore(#[\SensitiveParameter] mixed $dsn): Semaphore\PersistingStoreInterface
    {
        return match (true) {
            !self::isOurs($dsn) => Semaphore\Store\StoreFactory::createStore($dsn),
            $dsn === 'cfgstore://' => new SemaphoreStore($this->state),
            default => throw new Semaphore\Exception\InvalidArgumentException(
                'The DSN of a cfgstore semaphore is "cfgstore://". Name the store in the setting cfgstore.endpoints.'
            ),
        };
    }

    private static function isOurs(#[\SensitiveParameter] mixed $dsn): bool
    {
        return is_string($dsn) && str_starts_with($dsn, 'cfgstore:');
    }
}
