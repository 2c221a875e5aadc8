<?php

declare(strict_types=1);

namespace Cfgstore;

use Cfgstore\Exception\ConflictException;
use Cfgstore\Exception\ExceptionInterface;
use Cfgstore\Exception\KeyNotFoundException;

/**
 * A lock that outlives its process: an expiring key whose value is the owner. Any process that knows the owner can
 * prolong or release it. Unlike Client::lock(), it has no fencing token, and nothing keeps it alive.
 *
 * An owner is UTF-8 text that no other contender uses. A `$ttl` is in seconds, and null or a longer time means ten
 * years. The store ends the lock, so no host's clock can. If the store cannot be asked, every method throws instead of
 * answering from this host's copy. All but acquire() can be repeated.
 */
final class OwnedLock
{
    /** An attempt is repeated only if the key changed between a read and the write, and has the same owner again. */
    private const MAX_ATTEMPTS = 100;

    private readonly ClientInterface $client;
    private readonly string $key;

    /** @param string $key It is always a key, and never a field of the document whose name stands before a dot. */
    public function __construct(ClientInterface $client, string $key)
    {
        // A client splits a name at its dots, but never its prefix. A URL cannot be a prefix.
        $dot = str_contains($key, ':/') ? false : strrpos(substr($key, 0, -1), '.');
        $this->client = $dot === false ? $client : $client->withPrefix(substr($key, 0, $dot + 1));
        $this->key = $dot === false ? $key : substr($key, $dot + 1);
    }

    /**
     * Takes the lock if nobody has it, not even $owner.
     *
     * @throws ExceptionInterface If mayHaveHappened(), the lock may be taken until it expires or $owner releases it.
     */
    public function acquire(string $owner, ?float $ttl): bool
    {
        try {
            $this->client->put($this->key, $owner, ifRevision: 0, ttl: ExpiringKey::ttl($ttl));
            return true;
        } catch (ConflictException) {
            return false;
        } catch (ExceptionInterface $error) {
            return $error->mayHaveHappened() && $this->isKnownToBelongTo($owner) ? true : throw $error;
        }
    }

    /** Lets the lock expire $ttl seconds from now. Returns false if $owner does not have it. */
    public function prolong(string $owner, ?float $ttl): bool
    {
        $ttl = ExpiringKey::ttl($ttl);
        $write = fn (int $revision): int => $this->client->put($this->key, $owner, $revision, ttl: $ttl);
        return $this->writeAs($owner, $write);
    }

    /** Returns false if $owner does not have the lock. */
    public function release(string $owner): bool
    {
        return $this->writeAs($owner, fn (int $revision): int => $this->client->delete($this->key, $revision));
    }

    public function forceRelease(): void
    {
        $this->client->delete($this->key);
    }

    /** Returns the owner, or null if the lock is free. */
    public function owner(): ?string
    {
        $entry = $this->current();
        return $entry === null ? null : self::ownerOf($entry);
    }

    /** @param \Closure(int): int $write Writes on the condition that the key is at this revision. */
    private function writeAs(string $owner, \Closure $write): bool
    {
        for ($attempt = 1;; $attempt++) {
            $entry = $this->current();
            if ($entry === null || self::ownerOf($entry) !== $owner) {
                return false;
            }
            try {
                $write($entry->revision);
                return true;
            } catch (ConflictException $conflict) {
                if ($attempt === self::MAX_ATTEMPTS) {
                    throw $conflict;
                }
            }
        }
    }

    private function isKnownToBelongTo(string $owner): bool
    {
        try {
            return $this->owner() === $owner;
        } catch (ExceptionInterface) {
            return false;
        }
    }

    private function current(): ?Entry
    {
        // This host's copy, or the request's revision, may not yet show what another host wrote.
        $this->client->sync();
        try {
            return $this->client->entry($this->key);
        } catch (KeyNotFoundException) {
            return null;
        }
    }

    /** A key that another program wrote blocks the lock too, whatever its type. */
    private static function ownerOf(Entry $entry): string
    {
        return is_string($entry->value) ? $entry->value : (string) json_encode($entry->value);
    }
}
