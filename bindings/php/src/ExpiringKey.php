<?php

declare(strict_types=1);

namespace Cfgstore;

use Cfgstore\Exception\ConflictException;
use Cfgstore\Fake\FakeClient;

/**
 * A cached item that ends on time. The store rounds a ttl up and deletes nothing during an outage, so it only cleans
 * up.
 *
 * The end is in a second key, which is written in the same revision. It cannot be in the value, because hosts with an
 * earlier version of this package read the same keys during a deployment. What they write has no end of its revision,
 * and lasts until the store deletes it. Only an integer that replaces an item looks like a count, and may end with
 * that item.
 *
 * The second key is named `KEY#end`.
 *
 * @internal
 */
final class ExpiringKey
{
    private const END_SUFFIX = '#end';
    /** Keys expire one by one, and a value must not outlast its end. */
    private const END_MARGIN_SECS = 60;
    private const MAX_ATTEMPTS = 1000;

    public function __construct(private readonly ClientInterface $client, private readonly string $key)
    {
    }

    /** The package's one rule for long times: "for ever", and all above the store's limit, is that limit. */
    public static function ttl(?float $seconds): float
    {
        return $seconds === null || $seconds > Connection::LONGEST_TTL_SECS ? Connection::LONGEST_TTL_SECS : $seconds;
    }

    /** Returns the Unix time in seconds. A fake has a clock of its own. */
    public static function now(ClientInterface $client): float
    {
        return $client instanceof FakeClient ? $client->now() : microtime(true);
    }

    /** Returns the value in the client's view, or null if it is absent or has ended. */
    public function bytes(): ?string
    {
        return $this->bytesIn($this->client->view());
    }

    /** @param int|null $ifRevision 0 writes only if the key is absent. */
    public function put(#[\SensitiveParameter] string $bytes, ?float $ttl, ?int $ifRevision = null): bool
    {
        $ttl = self::ttl($ttl);
        $write = $this->transaction($ifRevision)->putBytes($this->key, $bytes, $ttl);
        if ($ttl < Connection::LONGEST_TTL_SECS) {
            $end = sprintf('%.6F', self::now($this->client) + $ttl);
            $write->putBytes($this->key . self::END_SUFFIX, $end, self::ttl($ttl + self::END_MARGIN_SECS));
        } else {
            $write->delete($this->key . self::END_SUFFIX);
        }
        $write->commit();
        return true;
    }

    /** Adds to an integer with one call. After null, nothing was written, and the caller writes the sum itself. */
    public function tryIncrement(int $amount): ?int
    {
        if (!$this->client instanceof Client) {
            return null;
        }
        [$view, $end] = [$this->client->view(), $this->key . self::END_SUFFIX];
        if ($view->getBytes($end, null) === null) {
            return $this->client->tryIncrement($this->key, $amount, $end, 0, self::ttl(null));
        }
        // The view may be old, so the store checks that the item still has this end.
        return $this->bytesIn($view) === null
            ? null
            : $this->client->tryIncrement($this->key, $amount, $end, $view->entry($end)->revision);
    }

    public function delete(): bool
    {
        $this->client->transaction()->delete($this->key)->delete($this->key . self::END_SUFFIX)->commit();
        return true;
    }

    /**
     * Decides on the store's newest state, and returns the decision. It throws if the store cannot be asked.
     *
     * @param \Closure(?string, int): mixed $decide Gets what bytes() returns and the key's revision, or 0. It writes on
     *                                              the condition of that revision, or returns false.
     */
    public function change(\Closure $decide): mixed
    {
        for ($attempt = 1;; $attempt++) {
            $view = $this->client->view();
            $revision = $view->getBytes($this->key, null) === null ? 0 : $view->entry($this->key)->revision;
            try {
                $result = $decide($this->bytesIn($view), $revision);
                // The first view may be old. The store has checked a write, but not a refusal.
                if ($result !== false || $attempt > 1) {
                    return $result;
                }
            } catch (ConflictException $conflict) {
                if ($attempt === self::MAX_ATTEMPTS) {
                    throw $conflict;
                }
            }
            $this->client->sync();
        }
    }

    private function bytesIn(ReaderInterface $view): ?string
    {
        $bytes = $view->getBytes($this->key, null);
        $end = $bytes === null ? null : $view->getBytes($this->key . self::END_SUFFIX, null);
        if ($end === null || (float) $end > self::now($this->client)) {
            return $bytes;
        }
        $value = $view->entry($this->key);
        // Counting changes a number and keeps its end.
        $written = is_int($value->value) ? $value->createRevision : $value->revision;
        return $written <= $view->entry($this->key . self::END_SUFFIX)->revision ? null : $bytes;
    }

    private function transaction(?int $ifRevision): TransactionInterface
    {
        $transaction = $this->client->transaction();
        return match ($ifRevision) {
            null => $transaction,
            0 => $transaction->ifAbsent($this->key),
            default => $transaction->ifRevision($this->key, $ifRevision),
        };
    }
}
