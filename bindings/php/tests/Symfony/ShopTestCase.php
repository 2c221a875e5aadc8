<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony;

use Cfgstore\Tests\Support\Store;
use PHPUnit\Framework\TestCase;

/** Gives each test the application on a host whose store has Shop::VALUES. */
abstract class ShopTestCase extends TestCase
{
    protected static Store $host;
    protected Shop $shop;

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
        $this->shop = new Shop(Shop::fill(self::$host)->env());
    }

    protected function shopWith(array $env): Shop
    {
        return new Shop($env + $this->shop->env);
    }
}
