<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony\Stores;

use Cfgstore\Client;
use Cfgstore\Tests\Support\Store;

trait OnAStore
{
    private static Store $host;
    private Client $client;

    public static function setUpBeforeClass(): void
    {
        self::$host = new Store();
    }

    public static function tearDownAfterClass(): void
    {
        self::$host->stop();
    }

    protected function setUp(): void
    {
        $this->client = self::$host->client('/' . bin2hex(random_bytes(4)) . '/');
    }

    /** Resources that must not be confused, or that the store would refuse as names. */
    private static function oddResources(): array
    {
        $long = str_repeat('x', 70_000);

        return ['', 'a', 'a/b', 'a%2Fb', 'a.b', 'a##rwlock', "\xff\0\n", "{$long}1", "{$long}2"];
    }
}
