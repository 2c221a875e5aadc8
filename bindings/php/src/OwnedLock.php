<?php

declare(strict_types=1);

namespace Cfgstore;

use Cfgstore\Exception\ExceptionInterface;
use Cfgstore\Fake\Internal\Json;

/**
 * A lock that outlives its process: an expiring key whose value is the owner. Any process that knows the owner can
 * prolong or release it. Unlike Client::lock(), it has no fencing token, and nothing keeps it alive.
 *
 * An owner is UTF-8 text that no other contender uses. A `$ttl` is in seconds; null, or a longer time, means ten years.
 * The hosts' clocks decide when it ends, for which the lock also uses the key "$key#end". If the store cannot be asked,
 * every method throws instead of answering from this host's copy. All but acquire() can be repeated.
 */
final class OwnedLock
{
    private readonly ExpiringKey $key;

    public function __construct(private readonly ClientInterface $client, string $key)
    {
        $this->key = new ExpiringKey($client, $key);
    }

    /**
     * Takes the lock if nobody has it, not even $owner.
     *
     * @throws ExceptionInterface If mayHaveHappened(), the lock may be taken until it expires or $owner releases it.
     */
    public function acquire(string $owner, ?float $ttl): bool
    {
        try {
            return $this->writeAs(null, fn (int $at): bool => $this->key->put(Json::encode($owner), $ttl, $at));
        } catch (ExceptionInterface $error) {
            return $error->mayHaveHappened() && $this->isKnownToBelongTo($owner) ? true : throw $error;
        }
    }

    /** Lets the lock expire $ttl seconds from now. Returns false if $owner does not have it. */
    public function prolong(string $owner, ?float $ttl): bool
    {
        return $this->writeAs($owner, fn (int $at): bool => $this->key->put(Json::encode($owner), $ttl, $at));
    }

    /** Returns false if $owner does not have the lock. */
    public function release(string $owner): bool
    {
        return $this->writeAs($owner, $this->key->delete(...));
    }

    public function forceRelease(): void
    {
        $this->key->delete();
    }

    /** Returns the owner, or null if the lock is free. */
    public function owner(): ?string
    {
        // This host's copy, or the request's revision, may not yet show what another host wrote.
        $this->client->sync();
        return self::ownerOf($this->key->bytes());
    }

    /** @param \Closure(int): bool $write Writes on the condition that the key is at this revision. */
    private function writeAs(?string $owner, \Closure $write): bool
    {
        return $this->key->change(
            static fn (?string $bytes, int $revision): bool => self::ownerOf($bytes) === $owner && $write($revision),
        );
    }

    private function isKnownToBelongTo(string $owner): bool
    {
        try {
            return $this->owner() === $owner;
        } catch (ExceptionInterface) {
            return false;
        }
    }

    /** A key that another program wrote blocks the lock too, whatever its type. */
    private static function ownerOf(?string $bytes): ?string
    {
        return $bytes !== null && is_string($owner = Json::decode($bytes)) ? $owner : $bytes;
    }
}
