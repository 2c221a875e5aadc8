<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Connection;
use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Store;
use PHPUnit\Framework\TestCase;

final class ConnectionTest extends TestCase
{
    public function testStateLiesBesideTheConfiguration(): void
    {
        $store = new Store();
        $cases = [
            '/shop/prod.state/k' => ['prefix' => '/shop/prod/', 'layers' => '', 'state_prefix' => null],
            '/top.state/k' => ['layers' => '/top/'],
            '/own/k' => ['layers' => '/top/, /base/', 'state_prefix' => '/own/'],
            '.state/shop:k' => ['prefix' => 'shop:'],
            '.state/k' => [],
        ];
        foreach ($cases as $key => $options) {
            Connection::state($options + ['endpoints' => $store->socket()])->put('k', $key);
            $this->assertSame($key, $store->client()->get($key));
        }
        $write = 'ini_set("cfgstore.prefix", "/ini/"); Cfgstore\Connection::state([])->put("k", 1);';
        Php::code($write, $store->env())->succeed();
        $this->assertSame(1, $store->client()->get('/ini.state/k'));

        $store->put('/base/k', ['a' => 1]);
        $store->put('/top/k', ['b' => 2]);
        $options = ['layers' => '/top/, /base/', 'merge' => 'true', 'endpoints' => $store->socket()];
        $this->assertSame(['a' => 1, 'b' => 2], Connection::open($options)->get('k'));
        $store->stop();
    }

    public function testOpeningStartsNothing(): void
    {
        $store = new Store();
        Php::code('Cfgstore\Connection::open([]); Cfgstore\Connection::state([]);', $store->env())->succeed();
        $this->assertSame([], glob("$store->dataDir/*"));
    }

    public function testInvalidOptionsAreRejected(): void
    {
        $cases = [
            ['prefix' => 5], ['merge' => 'maybe'], ['fake' => true], ['layers' => '/a/,/a/b/'], ['layers' => '/a/,'],
            ['layers' => range('a', 'i')], ['prefix' => '/a/', 'layers' => '/b/'],
        ];
        foreach ($cases as $options) {
            $this->assertSame('InvalidArgumentException', Outcome::of(fn () => Connection::check($options)));
            $this->assertSame('InvalidArgumentException', Outcome::of(fn () => Connection::open($options)));
        }
    }

    public function testSeveralLayersNeedAStatePrefixUnlessTheyAreFaked(): void
    {
        $options = ['layers' => '/shop/web1/,/shop/prod/'];
        $this->assertSame([], Connection::state($options + ['fake' => []])->all());
        $this->expectExceptionMessage('Set the option "state_prefix"');
        Connection::state($options);
    }

    public function testAMissingDirectoryNamesTheOption(): void
    {
        $this->expectExceptionMessage('cfgstore option "fake"');
        Connection::open(['fake' => __FILE__]);
    }
}
