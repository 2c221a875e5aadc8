<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Support;

/** Starts the PHP under test. It has the extension, unless its environment includes withoutExtension(). */
final class Php
{
    /** @param list<string> $arguments For example ['-d', 'name=value', 'artisan', 'list']. */
    public static function start(array $arguments, array $env = [], ?string $cwd = null): Process
    {
        return new Process([getenv('CFGSTORE_PHP'), ...$arguments], $env, $cwd);
    }

    /** Runs code, without `<?php`, after the tests' bootstrap. */
    public static function code(string $code, array $env = []): Process
    {
        $file = tempnam(getenv('CFGSTORE_TEST_DIR'), 'code');
        file_put_contents($file, '<?php require ' . var_export(__DIR__ . '/bootstrap.php', true) . ";\n$code");
        return self::start([$file], $env);
    }

    /** Returns the environment of a PHP that does not load the extension. */
    public static function withoutExtension(): array
    {
        return ['PHP_INI_SCAN_DIR' => explode(':', getenv('PHP_INI_SCAN_DIR'))[0]];
    }
}
