<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony;

use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Scratch;

/** The example as its README runs it, without the tests' additions. */
final class ExampleTest extends ShopTestCase
{
    public function testPagesAndOrdersFollowTheStore(): void
    {
        $shop = $this->shopWith(['APP_VAR_DIR' => Scratch::folder()]);
        $fpm = $shop->fpm();
        $index = realpath(Shop::EXAMPLE . '/index.php');
        $this->assertSame(['name' => 'Corner shop', 'colour' => 'red'], $fpm->request($index)->json());

        self::$host->put('/shop/prod/shop', ['theme' => ['colour' => 'blue']]);
        $this->assertSame(['name' => 'A shop without a name', 'colour' => 'blue'], $fpm->request($index)->json());

        $worker = Php::start([Shop::EXAMPLE . '/console.php', 'messenger:consume', 'orders', '--limit=2'], $shop->env);
        $this->assertSame(202, $fpm->request($index, '/order', form: ['amount' => 700])->status);
        $worker->waitFor('order of 700 refused, limit 500');
        self::$host->put('/shop/prod/payment/limits', ['max' => 900]);
        $fpm->request($index, '/order', form: ['amount' => 700]);
        $this->assertStringContainsString('order of 700 booked, limit 900', $worker->succeed());
    }
}
