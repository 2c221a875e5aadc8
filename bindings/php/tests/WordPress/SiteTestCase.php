<?php

declare(strict_types=1);

namespace Cfgstore\Tests\WordPress;

use PHPUnit\Framework\TestCase;

/** The tests of a class share one site. */
abstract class SiteTestCase extends TestCase
{
    protected static Site $site;

    public static function setUpBeforeClass(): void
    {
        self::$site = new Site();
    }

    public static function tearDownAfterClass(): void
    {
        self::$site->stop();
    }

    protected function tearDown(): void
    {
        self::$site->reset();
    }
}
