<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony;

use Cfgstore\Tests\Support\Cluster;
use PHPUnit\Framework\TestCase;

/** Gives each test the application on two hosts of one cluster. */
abstract class HostsTestCase extends TestCase
{
    protected static Cluster $cluster;

    public static function setUpBeforeClass(): void
    {
        self::$cluster = new Cluster();
    }

    public static function tearDownAfterClass(): void
    {
        self::$cluster->stop();
    }

    /** @return array{Shop, Shop} */
    protected static function shops(array $env = []): array
    {
        return [new Shop($env + self::$cluster->a->env()), new Shop($env + self::$cluster->b->env())];
    }
}
