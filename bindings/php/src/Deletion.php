<?php

declare(strict_types=1);

namespace Cfgstore;

/**
 * Deletes more keys than one transaction holds.
 *
 * @internal
 */
final class Deletion
{
    private const MAX_WRITES = 128;

    /** @param list<array-key> $keys */
    public static function ofKeys(ClientInterface $client, array $keys): void
    {
        foreach (array_chunk(array_unique($keys), self::MAX_WRITES) as $chunk) {
            $transaction = $client->transaction();
            foreach ($chunk as $key) {
                $transaction->delete((string) $key);
            }
            $transaction->commit();
        }
    }

    /** Deletes in byte order. The values may exceed PHP's memory limit, so it avoids loading them. */
    public static function ofPrefix(ClientInterface $client, string $prefix): void
    {
        // This host's copy may lack what another host has just written.
        $client->sync();
        if (!$client instanceof Client) {
            self::ofKeys($client, array_keys($client->all($prefix)));
            return;
        }
        $view = $client->view();
        $from = '';
        while (($keys = $view->keys($prefix, $from)) !== []) {
            self::ofKeys($client, $keys);
            $from = $keys[count($keys) - 1] . "\0";
        }
    }
}
