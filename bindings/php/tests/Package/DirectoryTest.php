<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\Fake\FakeClient;
use Cfgstore\Tests\Support\Scratch;
use Cfgstore\Tests\Support\Store;
use PHPUnit\Framework\TestCase;

final class DirectoryTest extends TestCase
{
    private const FILES = [
        'database.json' => "{\n  \"host\": \"d b\",\n  \"ratio\": 1.10,\n  \"options\": {}\n}\n",
        'payment/limits.v2.json' => '[1, "é"]',
        '404.json' => 'null',
        'mail.php' => <<<'PHP'
            <?php
            declare(strict_types=1);
            // A comment, with 'quotes'.
            return [
                'from' => 'it\'s \\ \n', # another
                "escapes" => "\t\x41\101\u{e9}\u{1F600}\e\$a \q $ \"",
                'lines' => 'one
            two',
                'numbers' => array(0, -1, +2, 1_000, 0x1F, 0b11, 017, 0o17, 1.0, .5, 1e3, -2.5E-1),
                /* block */ 'constants' => [TRUE, false, null],
                'sparse' => [5 => 'a', 'b'],
                'object' => (object) [],
            ];
            ?>

            PHP,
        'shop.php' => <<<'PHP'
            <?php
            namespace App;
            use Shop\Mailer;
            const HOUR = 60 * 60;
            $CONFIG = ['mailer' => Mailer::class, 'ttl' => 2 * HOUR, 'errors' => E_ERROR | E_WARNING];
            $CONFIG['hosts'][] = 'db' . 1;
            PHP,
        'site/guarded.php' => <<<'PHP'
            <?php
            defined('BASEPATH') OR exit('No direct script access allowed');
            $host = 'db';
            $config['hosts'] = [$host];
            PHP,
        'site/limits.php' => '<?php namespace App\Shop; const MIN = 1, MAX = 2;',
        'site/one.php' => '<?php return 1;',
        'site/path.php' => '<?php $path = "/srv"; $text = "a"; // $text',
        'site/wp.php' => <<<'PHP'
            <?php
            if (!defined('ABSPATH')) { die; }
            define('DB_NAME', 'blog');
            $table_prefix = 'wp_';
            PHP,
        'UPPER.JSON' => '1',
        '.env.production' => 'A=1',
        'README.md' => 'skipped',
        '.hidden/a.json' => 'ignored',
    ];

    public function testItLoadsWhatCfgctlApplies(): void
    {
        $directory = self::directory(self::FILES);
        symlink('database.json', "$directory/link.json");
        $store = new Store();
        $store->cfgctl('apply', '-f', $directory, '--prefix', '/shop/');
        $real = $store->client('/shop/');

        $fake = FakeClient::fromDirectory($directory, '/shop/');

        $keys = [404, 'UPPER', 'database', 'link', 'mail', 'payment/limits.v2', 'shop'];
        array_push($keys, 'site/guarded', 'site/limits', 'site/one', 'site/path', 'site/wp');
        $this->assertSame($keys, array_keys($fake->all()));
        $this->assertSame($real->all(), $fake->all());
        $this->assertSame($real->getBytes('database'), $fake->getBytes('database'));
        $store->stop();
    }

    public function testTheConstantsOfAFileStayOutOfTheApplication(): void
    {
        $fake = FakeClient::fromDirectory(self::directory([
            'prod.php' => '<?php define("SHOP_HOST", "db1");',
            'staging.php' => '<?php define("SHOP_HOST", "db2");',
        ]));

        $this->assertSame(['prod' => ['SHOP_HOST' => 'db1'], 'staging' => ['SHOP_HOST' => 'db2']], $fake->all());
        $this->assertFalse(defined('SHOP_HOST'));
    }

    public function testItLoadsABinaryValueThatCfgctlExports(): void
    {
        $store = new Store();
        $store->client('/shop/')->putBytes('logo', "\xff\0\r\n");
        $directory = self::directory([]);
        $store->cfgctl('export', '--prefix', '/shop/', '--output', $directory);
        $store->stop();

        $this->assertSame("\xff\0\r\n", FakeClient::fromDirectory($directory, '/shop/')->getBytes('logo'));
    }

    public function testEveryEncodingAndLineEndGivesTheSameValues(): void
    {
        $clean = FakeClient::fromDirectory(self::directory(self::FILES))->all();

        foreach (['UTF-8', 'UTF-16LE', 'UTF-16BE'] as $encoding) {
            foreach (["\r\n", "\r", "\r\r\n"] as $end) {
                $save = fn (string $text) => iconv('UTF-8', $encoding, "\u{feff}" . str_replace("\n", $end, $text));
                $directory = self::directory(array_map($save, self::FILES));
                $this->assertSame($clean, FakeClient::fromDirectory($directory)->all(), $encoding);
            }
        }
    }

    /** @dataProvider invalidDirectories */
    public function testAnInvalidFileIsNamed(array $files, string $message): void
    {
        $this->expectException(InvalidArgumentException::class);
        $this->expectExceptionMessage($message);
        FakeClient::fromDirectory(self::directory($files));
    }

    public static function invalidDirectories(): array
    {
        return [
            [['a.yaml' => 'a: 1'], 'a.yaml: the fake reads only JSON and PHP files'],
            [['.env' => 'A=1'], '.env: the fake reads only JSON and PHP files'],
            [['a.json' => '1', 'a.php' => '<?php return 1;'], 'a.php: another file also maps to the key "a"'],
            [['a.json' => '{"a": 1,}'], 'a.json: invalid JSON'],
            [['a.TOML' => 'a = 1'], 'a.TOML: the fake reads only JSON and PHP files'],
            [['a.properties' => 'a=1'], 'a.properties: the fake reads only JSON and PHP files'],
            [['a.json' => ''], 'a.json: invalid JSON'],
            [['a.json' => "{\"a\": 1,\n\"a\": 2}"], 'line 2: the name "a" is repeated'],
            [['a.json' => "\"\xe9\""], 'a.json: the file is not UTF-8'],
            [['a.json' => "\xff\xfe1\0x"], 'a.json: the file is not UTF-8'],
            [['a.json' => "[\0]\0"], 'a.json: the file is not UTF-8'],
            [['a.json' => str_repeat(' ', 16 << 20) . '1'], 'a.json: this is not a file of at most 16 MiB'],
            [['a.php' => 'return 1;'], 'a.php: invalid PHP: expected <?php'],
            [['a.php' => "<?php\n"], 'expected return, an assignment or define()'],
            [['a.php' => "<?php\nreturn [1 / 0];"], 'a.php: invalid PHP: line 2: PHP fails or warns'],
            [['a.php' => '<?php return ["$a"];'], 'line 1: PHP fails or warns'],
            [['a.php' => '<?php return [09];'], 'line 1: PHP fails or warns'],
            [['a.php' => '<?php return [fn () => 1];'], 'a Closure has no content'],
            [['a.php' => '<?php define("a", 1); $a = 2;'], 'both a constant and a variable'],
            [['a.php' => '<?php exit; return 1;'], 'has exited before the end of the file'],
        ];
    }

    public function testALinkMustStayInsideAndTheDirectoryMustExist(): void
    {
        $directory = self::directory(['outside.json' => '1', 'config/a.json' => '1']);
        symlink('../outside.json', "$directory/config/link.json");

        foreach (["$directory/config", "$directory/missing"] as $path) {
            $this->assertSame('InvalidArgumentException', Outcome::of(fn () => FakeClient::fromDirectory($path)));
        }
    }

    private static function directory(array $files): string
    {
        $directory = Scratch::folder();
        foreach ($files as $name => $text) {
            is_dir(dirname("$directory/$name")) || mkdir(dirname("$directory/$name"));
            file_put_contents("$directory/$name", $text);
        }
        return $directory;
    }
}
