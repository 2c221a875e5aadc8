<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\EncodingException;
use Cfgstore\Exception\InvalidArgumentException;

/**
 * Runs a PHP file, and finds its value by the rules of `cfgctl apply`: what it returns, its only variable, or else its
 * constants and variables by name.
 *
 * It uses eval(), because `require` would take an outdated file from opcache, would keep a byte order mark and the line
 * ends of Windows, and gives 1 for a file without `return`.
 *
 * @internal
 */
final class PhpFile
{
    /** Declarations last as long as their process, `exit` ends it, and an included file may have either. */
    private const AFFECTS_PROCESS = '/(?<![\w$\'"]|::|->|\buse\s)(?:defined?\s*\(|(?:die|exit)\s*[^\w\s:\\\\]'
        . '|(?:include|require)(?:_once)?\b|(?:const|function|class|interface|trait|enum)[\s&]+\w)/i';
    /** Such an assignment would change the application, and be missing from the file's variables. */
    private const SETS_SUPERGLOBAL = '/\$(?:GLOBALS|_(?:ENV|SERVER|GET|POST|COOKIE|FILES|REQUEST|SESSION))'
        . '\s*(\[(?:[^][]++|(?1))*\]\s*)*(?:[-+*.|&]|\?\?)?=[^=>]/';
    /** Matches a guard against direct requests, such as `defined('BASEPATH') or exit`. */
    private const GUARD = '/\bdefined\s*\(\s*[\'"](\w+)[\'"]\s*\)\s*(?:or|\|\||\)\s*\{?)\s*(?:die|exit)\b/i';

    private function __construct(private readonly string $program)
    {
    }

    /** @param string $text The file's content, as Text::decode() gives it. */
    public static function toJson(string $path, string $text): string
    {
        Check::that(preg_match('/^\s*<\?php\s/i', $text) === 1, 'expected <?php at the beginning of the file');
        $path = (string) realpath($path);
        $code = PhpText::code($text);
        Check::that(!preg_match(self::SETS_SUPERGLOBAL, $code), 'the fake cannot set a superglobal; return an array');
        return preg_match(self::AFFECTS_PROCESS, $code) ? self::inChild($path) : self::run($path, $text);
    }

    /** The program of the process that inChild() starts. */
    public static function main(string $path): void
    {
        $text = (string) Text::decode((string) file_get_contents($path));
        $guards = [];
        preg_match_all(self::GUARD, PhpText::code($text), $guards);
        foreach (array_unique($guards[1]) as $name) {
            define($name, true);
        }
        // PHP looks for an included file beside the including one, whose place eval() does not know.
        set_include_path((string) get_include_path() . PATH_SEPARATOR . dirname($path));
        try {
            echo json_encode(['json' => self::run($path, $text)], JSON_THROW_ON_ERROR);
        } catch (InvalidArgumentException $error) {
            echo json_encode(['error' => $error->getMessage()], JSON_THROW_ON_ERROR);
        }
    }

    private static function inChild(string $path): string
    {
        // Under a web server, PHP_BINARY and php.ini are not those of the command line.
        [$php, $ini] = str_starts_with(PHP_SAPI, 'cli') ? [PHP_BINARY, php_ini_loaded_file()] : ['php', false];
        $options = ['-ddisplay_errors=0', '-dlog_errors=0', '-dopcache.enable_cli=0', ...($ini ? ['-c', $ini] : [])];
        $program = 'require $argv[1]; ' . self::class . '::main($argv[2]);';
        $command = [$php, ...$options, '-r', $program, dirname(__DIR__, 3) . '/autoload.php', $path];
        $pipes = [];
        $child = function_exists('proc_open') ? @proc_open($command, [1 => ['pipe', 'w']], $pipes) : false;
        if ($child === false || !isset($pipes[1])) {
            throw new InvalidArgumentException(
                "a file with declarations, includes or exit needs proc_open() and $php; use JSON",
            );
        }
        /** @var array{json?: string, error?: string}|null $result */
        $result = json_decode((string) stream_get_contents($pipes[1]), true);
        proc_close($child);
        return $result['json'] ?? throw new InvalidArgumentException(
            $result['error'] ?? "$php has exited before the end of the file; run the file with it to see why",
        );
    }

    private static function run(string $path, string $text): string
    {
        $code = PhpText::code($text);
        $file = new self(PhpText::forEval(rtrim($text), $path) . self::finalReturn($code));
        $earlierConstants = self::constants();
        set_error_handler(
            static fn (int $level, string $message, string $file, int $line): never
                => throw new \ErrorException($message, 0, $level, $file, $line),
            E_WARNING,
        );
        ob_start();
        try {
            $result = $file->evaluate();
        } catch (\Throwable $error) {
            // PHP's own message may quote a secret.
            $line = str_ends_with($error->getFile(), "eval()'d code") ? "line {$error->getLine()}: " : '';
            throw new InvalidArgumentException("{$line}PHP fails or warns; run the file with php to see why");
        } finally {
            ob_end_clean();
            restore_error_handler();
        }
        $constants = array_diff_key(self::constants(), $earlierConstants);

        try {
            return Json::encode(
                $result['returned'] === $file
                    ? self::assigned($code, $result['variables'], $constants)
                    : $result['returned'],
            );
        } catch (EncodingException $error) {
            throw new InvalidArgumentException($error->getMessage());
        }
    }

    /** @return array<string, mixed> With each namespace in lower case, as cfgctl writes it. */
    private static function constants(): array
    {
        /** @var array<string, mixed> $constants */
        $constants = get_defined_constants(true)['user'] ?? [];
        $normalize = static function (string $name): string {
            $end = (int) strrpos($name, '\\');
            return strtolower(substr($name, 0, $end)) . substr($name, $end);
        };
        return array_combine(array_map($normalize, array_keys($constants)), $constants);
    }

    /** Returns a statement to append, so that a file without `return` gives this object. */
    private static function finalReturn(string $code): string
    {
        $hasBlocks = preg_match('/(?<![\w$])namespace(?:\s[\w\s\\\\]*)?\{/i', $code);
        $start = str_ends_with($code, '?>') ? '<?php ' : "\n";
        return $start . ($hasBlocks ? 'namespace { return $this; }' : 'return $this;');
    }

    /**
     * Has no variable of its own, so that the file's are the only ones.
     *
     * @return array{returned: mixed, variables: array<mixed>}
     */
    private function evaluate(): array
    {
        return ['returned' => eval($this->program), 'variables' => get_defined_vars()];
    }

    /**
     * Returns the file's only variable, apart from scalars that went into it, or else all settings by name.
     *
     * @param array<mixed> $variables
     * @param array<string, mixed> $constants
     */
    private static function assigned(string $code, array $variables, array $constants): mixed
    {
        Check::that($variables !== [] || $constants !== [], 'expected return, an assignment or define()');

        // A variable is read wherever no assignment follows its name.
        $reads = [];
        preg_match_all('/\$(\w++)(?!\s*(?:[-+*.|&]?=[^=>]|\+\+|--))/', $code, $reads);
        $isResult = static fn (mixed $value, int|string $name): bool => count($variables) === 1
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
