<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Support;

final class Wait
{
    /** Polls until the condition returns a truthy value, and returns it. */
    public static function until(string $what, callable $condition, float $seconds = 120.0): mixed
    {
        $end = hrtime(true) + $seconds * 1e9;
        while (!($result = $condition())) {
            if (hrtime(true) > $end) {
                throw new \RuntimeException("timed out waiting for $what");
            }
            usleep(10_000);
        }
        return $result;
    }

    /** Waits until a server accepts connections at an address such as unix:///path or tcp://127.0.0.1:80. */
    public static function forServer(Process $server, string $address): void
    {
        self::until($address, fn () => @stream_socket_client($address) || !$server->isRunning());
        if (!$server->isRunning()) {
            throw new \RuntimeException("the server for $address has ended:\n" . $server->output());
        }
    }
}
