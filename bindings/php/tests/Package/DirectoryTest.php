<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\Fake\FakeClient;
use Cfgstore\Tests\Support\Php;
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

    /** @dataProvider phpFiles */
    public function testAPhpFileGivesItsValueAtEveryLoad(string $code, mixed $value): void
    {
        $directory = self::directory(['a.php' => "<?php $code", 'part.inc' => '<?php function part() { return 5; }']);

        $this->assertSame(['a' => $value], FakeClient::fromDirectory($directory)->all());
        $this->assertSame(['a' => $value], FakeClient::fromDirectory($directory)->all());
    }

    public static function phpFiles(): array
    {
        return [
            ['const MIN = 1; return MIN;', 1],
            ['$max = 3; return $max - 2;', 1],
            ['return [$_ENV["NO_SUCH_VARIABLE"] ?? 2];', [2]],
            ['$a = 3; $b = null; return $b;', null],
            ['$a = 3; if ($a > 3) { return 1; }', 3],
            ["namespace App { \$a = 2; } ?>\n\n", 2],
            ["\$a = '?>'; // it's the end", '?>'],
            ["\$a = 2 ?>\nIt's text.", 2],
            ['$a = 1; $b /* no read */ = \'$a\' . "\$a";', ['a' => 1, 'b' => '$a$a']],
            ['$a = 1; $b = "it\'s $a";', "it's 1"],
            ["if (!defined('APP')) { // Don't call it.\n exit; } return 2;", 2],
            ['function two() { return 2; } $a = [two()];', [2]],
            ['class Limits { public $max = 2; } return (new Limits())->max;', 2],
            ['enum Size: int { case Big = 9; } return Size::Big->value;', 9],
            ['require "part.inc"; return part();', 5],
            ['const A = 1; return extension_loaded("mbstring");', true],
        ];
    }

    public function testAFileKnowsItsPlaceInEveryEncoding(): void
    {
        foreach (["<?php\n", "<?php\r\n", "\u{feff}<?php ", "<?php const A = 1;\r\n"] as $start) {
            $directory = realpath(self::directory(['a.php' => $start . 'return [__DIR__, __FILE__, "__DIR__"];']));

            $fake = FakeClient::fromDirectory($directory);

            $this->assertSame([$directory, "$directory/a.php", '__DIR__'], $fake->get('a'));
        }
    }

    public function testOpcacheDoesNotHideAnEdit(): void
    {
        $settings = ['zend_extension=opcache', 'opcache.enable_cli=1', 'opcache.file_update_protection=0'];
        $program = <<<'PHP'
            echo opcache_get_status()['opcache_enabled'] ? 'on' : 'off';
            foreach ([2, 3] as $value) {
                file_put_contents('a.php', "<?php return $value;");
                echo ' ', Cfgstore\Fake\FakeClient::fromDirectory('.')->get('a');
            }
            PHP;

        $this->assertSame('on 2 3', self::runBarePhp($settings, $program, self::directory([])));
    }

    public function testWordsInStringsAndCommentsNeedNoProcessAndNoTokenizer(): void
    {
        $directory = self::directory(['a.php' => <<<'PHP'
            <?php
            use function Shop\price;
            /* exit; */ $exit = 'exit'; # define(
            return [$exit, 'it\'s exit (now)', "\" const A = 1", Shop\Enum::class, <<<TEXT
                don't die;
                TEXT];
            PHP]);
        $program = 'echo implode("|", Cfgstore\Fake\FakeClient::fromDirectory(".")->get("a"));';

        $output = self::runBarePhp(['disable_functions=proc_open,token_get_all'], $program, $directory);

        $this->assertSame('exit|it\'s exit (now)|" const A = 1|Shop\Enum|don\'t die;', $output);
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
            [['a.php' => '<?php return [fn () => 1];'], 'class Closure has no public properties'],
            [['a.php' => '<?php define("a", 1); $a = 2;'], 'both a constant and a variable'],
            [['a.php' => '<?php $GLOBALS["A"]["b"] = 1; $c = 2;'], 'cannot set a superglobal'],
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

    /** Runs a program with the package, and with no settings or shared extensions but those given. */
    private static function runBarePhp(array $settings, string $program, string $directory): string
    {
        $options = array_map(fn (string $setting) => "-d$setting", $settings);
        $arguments = ['-n', ...$options, '-r', "require \$argv[1]; $program", dirname(__DIR__, 2) . '/autoload.php'];
        return Php::start($arguments, cwd: $directory)->succeed();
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
