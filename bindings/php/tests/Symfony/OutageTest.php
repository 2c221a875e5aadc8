<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony;

use Cfgstore\Tests\Support\Fpm;
use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Scratch;
use Cfgstore\Tests\Support\Store;
use PHPUnit\Framework\TestCase;

final class OutageTest extends TestCase
{
    public function testPagesAreServedFromTheLastValuesWhileTheStoreIsDown(): void
    {
        $host = Shop::fill(new Store());
        $shop = new Shop($host->env(autostart: false));
        $running = $shop->fpm();
        $expected = ['name' => 'Corner shop', 'colour' => 'red'];
        $this->assertSame($expected, $running->request(Shop::MAIN)->json());

        $host->stop();
        $this->assertSame($expected, $running->request(Shop::MAIN)->json());
        $this->assertSame($expected, $shop->fpm()->request(Shop::MAIN)->json());
        $lock = (new Fpm($shop->env, ['cfgstore.timeout' => 1]))->request(Shop::MAIN, '/probe/forget');
        $this->assertSame(500, $lock->status, 'A lock must fail, and not look busy or acquired.');
    }

    public function testWithoutAStoreTheCacheIsBuiltAndAReadSaysWhatToDo(): void
    {
        $this->assertOnlyReadsFail((new Store())->env(autostart: false), 'start cfgstored');
    }

    public function testWithoutTheExtensionTheCacheIsBuiltAndAReadSaysWhatToDo(): void
    {
        $this->assertOnlyReadsFail(Php::withoutExtension(), 'extension=cfgstore.so');
    }

    private function assertOnlyReadsFail(array $env, string $advice): void
    {
        $var = Scratch::folder();
        $shop = new Shop(['APP_VAR_DIR' => $var] + $env);
        foreach (['cache:clear', 'cache:warmup'] as $command) {
            $shop->console($command)->succeed();
            $this->assertTrue(unlink("$var/prod/warmed"));
        }
        $fpm = $shop->fpm();
        $this->assertTrue($fpm->request(Shop::MAIN, '/plain')->json());
        // The name on this page has a `default:`, which must not hide the failure.
        $page = $fpm->request(Shop::MAIN);
        $this->assertSame(500, $page->status);
        $this->assertStringContainsString($advice, $page->errors);
    }
}
