<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Laravel;

use Cfgstore\Tests\Support\Store;
use PHPUnit\Framework\TestCase;

/** Gives each test a store that is not started yet, and an application with the one setting. */
abstract class ShopTestCase extends TestCase
{
    protected Store $store;
    protected Shop $shop;

    protected function setUp(): void
    {
        $this->store = new Store();
        $this->shop = new Shop($this->store->env());
    }

    protected function tearDown(): void
    {
        unset($this->shop);
        $this->store->stop();
    }
}
