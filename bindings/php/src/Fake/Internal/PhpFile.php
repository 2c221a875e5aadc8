<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\EncodingException;
use Cfgstore\Exception\InvalidArgumentException;

/**
 * Runs a PHP file with `require`, and finds its value by the rules of `cfgctl apply`: what it returns, its only
 * variable, or else its constants and variables by name.
 *
 * @internal
 */
final class PhpFile
{
    /** A constant lasts as long as its process, and `exit` ends it. So a file with either gets its own process. */
    private const AFFECTS_PROCESS = '/\bdefined?\s*\(|\bconst\s+\w+\s*=|\b(?:die|exit)\s*[;(]/i';
    /** Matches a guard against direct requests, such as `defined('BASEPATH') or exit`. */
    private const GUARD = '/\bdefined\s*\(\s*[\'"](\w+)[\'"]\s*\)\s*(?:or|\|\||\)\s*\{?)\s*(?:die|exit)\b/i';

    /** @param string $text The file's content, as Text::decode() gives it. */
    public static function toJson(string $path, string $text): string
    {
        Check::that(preg_match('/^\s*<\?php\s/i', $text) === 1, 'expected <?php at the beginning of the file');
        // PHP would keep a byte order mark and the line ends of Windows, and cfgctl does not.
        if ($text !== file_get_contents($path)) {
            $copy = tmpfile() ?: throw new InvalidArgumentException('cannot create a temporary copy of the file');
            fwrite($copy, $text);
            $path = stream_get_meta_data($copy)['uri'];
        }
        // `require` would search the include path for a relative path.
        $path = (string) realpath($path);
        return preg_match(self::AFFECTS_PROCESS, php_strip_whitespace($path)) ? self::inChild($path) : self::run($path);
    }

    /** The program of the process that inChild() starts. */
    public static function main(string $path): void
    {
        preg_match_all(self::GUARD, php_strip_whitespace($path), $guards);
        foreach (array_unique($guards[1]) as $name) {
            define($name, true);
        }
        try {
            echo json_encode(['json' => self::run($path)]);
        } catch (InvalidArgumentException $error) {
            echo json_encode(['error' => $error->getMessage()]);
        }
    }

    private static function inChild(string $path): string
    {
        // Under a web server, PHP_BINARY is not the command line.
        $php = str_starts_with(PHP_SAPI, 'cli') ? PHP_BINARY : 'php';
        $program = 'require $argv[1]; ' . self::class . '::main($argv[2]);';
        $command = [$php, '-n', '-r', $program, dirname(__DIR__, 3) . '/autoload.php', $path];
        $child = function_exists('proc_open') ? @proc_open($command, [1 => ['pipe', 'w']], $pipes) : false;
        if ($child === false) {
            throw new InvalidArgumentException("a file with constants or exit needs proc_open() and $php; use JSON");
        }
        $result = json_decode((string) stream_get_contents($pipes[1]), true);
        proc_close($child);
        return $result['json'] ?? throw new InvalidArgumentException(
            $result['error'] ?? "$php has exited before the end of the file; run the file with it to see why",
        );
    }

    private static function run(string $path): string
    {
        $earlierConstants = get_defined_constants(true)['user'] ?? [];
        set_error_handler(
            static fn (int $level, string $message, string $file, int $line): never
                => throw new \ErrorException($message, 0, $level, $file, $line),
            E_WARNING,
        );
        ob_start();
        try {
            [$returned, $variables] = self::requireInEmptyScope($path);
        } catch (\Throwable $error) {
            // PHP's own message may quote a secret.
            $line = $error->getFile() === $path ? "line {$error->getLine()}: " : '';
            throw new InvalidArgumentException("{$line}PHP fails or warns; run the file with php to see why");
        } finally {
            ob_end_clean();
            restore_error_handler();
        }
        $constants = [];
        foreach (array_diff_key(get_defined_constants(true)['user'] ?? [], $earlierConstants) as $name => $value) {
            // cfgctl writes the namespace of a constant in lower case.
            $end = (int) strrpos($name, '\\');
            $constants[strtolower(substr($name, 0, $end)) . substr($name, $end)] = $value;
        }

        try {
            // `require` gives 1 for a file without `return`.
            return Json::encode($returned === 1 ? self::assigned($path, $variables, $constants) : $returned);
        } catch (EncodingException $error) {
            throw new InvalidArgumentException($error->getMessage());
        }
    }

    /**
     * Takes the path as an unnamed argument, so that the file's variables are the only ones.
     *
     * @return array{mixed, array<string, mixed>} What the file returns, and its variables.
     */
    private static function requireInEmptyScope(): array
    {
        return [require func_get_arg(0), get_defined_vars()];
    }

    /**
     * Returns the file's only variable, apart from scalars that went into it, or else all settings by name.
     *
     * @param array<string, mixed> $variables
     * @param array<string, mixed> $constants
     */
    private static function assigned(string $path, array $variables, array $constants): mixed
    {
        $code = php_strip_whitespace($path);
        if ($variables === [] && $constants === []) {
            Check::that(preg_match('/\breturn\b/i', $code) === 1, 'expected return, an assignment or define()');
            return 1;
        }

        // A variable is read wherever no assignment follows its name.
        preg_match_all('/\$(\w++)(?!\s*(?:[-+*.|&]?=[^=>]|\+\+|--))/', $code, $reads);
        $isResult = static fn (mixed $value, string $name): bool => count($variables) === 1
            || is_array($value) || is_object($value) || !in_array($name, $reads[1], true);
        $results = array_filter($variables, $isResult, ARRAY_FILTER_USE_BOTH);
        if (count($results) === 1 && ($constants === [] || !preg_match('/\bdefine\s*\(/i', $code))) {
            return reset($results);
        }

        $repeated = array_key_first(array_intersect_key($constants, $variables));
        Check::that($repeated === null, "$repeated names both a constant and a variable; rename one");
        return $constants + $variables;
    }
}
