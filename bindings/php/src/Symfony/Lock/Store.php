<?php

declare(strict_types=1);

namespace Cfgstore\Symfony\Lock;

use Cfgstore\ClientInterface;
use Symfony\Component\Lock\Key as LockKey;
use Symfony\Component\Semaphore\Key as SemaphoreKey;

/** What the stores for locks and semaphores share: a client, and the names of resources and of their holders. */
abstract class Store
{
    private const MAX_NAME_BYTES = 200;

    /** @param ClientInterface|\Closure(): ClientInterface $client A closure is called at the first use. */
    public function __construct(private ClientInterface|\Closure $client)
    {
    }

    protected function client(): ClientInterface
    {
        if ($this->client instanceof \Closure) {
            $this->client = ($this->client)();
        }

        return $this->client;
    }

    /**
     * Symfony allows any string as a resource. The store limits a name's length and reserves "##", and a slash would
     * put one semaphore's keys below those of another. No encoded name has a colon, so none equals a hashed one.
     */
    protected static function name(LockKey|SemaphoreKey $key): string
    {
        $name = rawurlencode((string) $key);

        return strlen($name) <= self::MAX_NAME_BYTES ? $name : 'sha256:' . hash('sha256', $name);
    }

    /** Returns the random name of a holder. It is kept in the Key, and is serialised with it. */
    protected static function owner(LockKey|SemaphoreKey $key): string
    {
        if (!$key->hasState(static::class)) {
            $key->setState(static::class, bin2hex(random_bytes(16)));
        }

        return $key->getState(static::class);
    }
}
