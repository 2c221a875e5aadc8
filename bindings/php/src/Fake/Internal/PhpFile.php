<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\EncodingException;
use Cfgstore\Exception\InvalidArgumentException;

/**
 * Reads `<?php return […];` without running it. `cfgctl apply` rejects code, so tests must not pass with it either.
 *
 * @internal
 */
final class PhpFile
{
    private const SPACE = '(?:\s++|(?://|\#(?!\[))[^\n]*+|/\*.*?\*/)*+';
    private const DIGITS = '\d+(?:_\d+)*';
    private const FLOAT = '(?:' . self::DIGITS . '(?:\.(?:' . self::DIGITS . ')?)?|\.' . self::DIGITS . ')'
        . '(?:e[-+]?\d+)?';
    private const ESCAPE = '/\\\\(?:u\{([[:xdigit:]]{1,6})\}|x[[:xdigit:]]{1,2}|[0-7]{1,3}|[nrtvfe\\\\$"])'
        . '|(\$[a-zA-Z_{\x80-\xff]|\{\$)/';

    private int $at = 0;

    private function __construct(private readonly string $text)
    {
    }

    public static function toJson(string $text): string
    {
        $file = new self($text);
        if (!str_starts_with($text, '<?php')) {
            $file->fail('expected <?php at the beginning of the file');
        }
        $file->expect('<\?php\s', 'a space after <?php');
        $file->take('declare\s*\(\s*strict_types\s*=\s*1\s*\)\s*;');
        $file->expect('return\b', 'one return statement');
        $value = $file->value(0);
        $file->expect(';', '; after the value');
        $file->expect('(?:\?>\s*)?\z', 'the end of the file');
        try {
            return Json::encode($value);
        } catch (EncodingException $error) {
            throw new InvalidArgumentException($error->getMessage());
        }
    }

    private function value(int $depth): mixed
    {
        $isObject = $this->take('\(\s*object\s*\)') !== null;
        $opening = $this->take('\[|array\s*\(');
        if ($opening === null) {
            return $isObject ? $this->fail('expected an array after (object)') : $this->scalar();
        }
        if ($depth >= Json::MAX_DEPTH) {
            $this->fail('the value is nested deeper than 512 levels');
        }
        $closing = $opening === '[' ? '\]' : '\)';
        $items = [];
        while ($this->take($closing) === null) {
            $first = $this->value($depth + 1);
            if ($this->take('=>') === null) {
                $items[] = $first;
            } elseif (!is_string($first) && !is_int($first)) {
                $this->fail('expected a string or an integer as a key');
            } elseif (array_key_exists($first, $items)) {
                $this->fail("the name \"$first\" is repeated");
            } else {
                $items[$first] = $this->value($depth + 1);
            }
            $this->expect(",|(?=$closing)", 'a comma or the end of the array');
        }
        return $isObject ? (object) $items : $items;
    }

    private function scalar(): string|int|float|bool|null
    {
        if (($quoted = $this->take("'(?:[^'\\\\]++|\\\\.)*+'")) !== null) {
            return strtr(substr($quoted, 1, -1), ["\\'" => "'", '\\\\' => '\\']);
        }
        if (($quoted = $this->take('"(?:[^"\\\\]++|\\\\.)*+"')) !== null) {
            return preg_replace_callback(self::ESCAPE, $this->unescape(...), substr($quoted, 1, -1));
        }
        if (($number = $this->take('[-+]?0(?:x[\da-f_]+|b[01_]+|o?[0-7_]+)(?![\w.])')) !== null) {
            return intval(str_ireplace(['_', 'o'], '', $number), 0);
        }
        if (($number = $this->take('[-+]?(?!0\d+(?![\w.]))' . self::FLOAT)) !== null) {
            return +str_replace('_', '', $number);
        }
        return json_decode(strtolower($this->expect('(?:true|false|null)\b', 'a literal value')));
    }

    /** @param list<string> $match */
    private function unescape(array $match): string
    {
        return match (true) {
            isset($match[2]) => $this->fail('a variable would have to be executed; use single quotes'),
            isset($match[1]) => self::utf8((int) hexdec($match[1])),
            $match[0] === '\e' => "\e",
            default => stripcslashes($match[0]),
        };
    }

    /** mb_chr() needs an extension. */
    private static function utf8(int $code): string
    {
        $units = $code > 0xffff ? [0xd7c0 + ($code >> 10), 0xdc00 + ($code & 0x3ff)] : [$code];
        return Json::parse(vsprintf('"' . str_repeat('\u%04x', count($units)) . '"', $units));
    }

    /** Skips white space and comments, then consumes and returns what matches. */
    private function take(string $pattern): ?string
    {
        preg_match('~\G' . self::SPACE . "($pattern)?~is", $this->text, $match, PREG_UNMATCHED_AS_NULL, $this->at)
            ?: $this->fail('a string or comment is too long');
        $this->at += strlen($match[0]);
        return $match[1];
    }

    private function expect(string $pattern, string $what): string
    {
        return $this->take($pattern) ?? $this->fail("expected $what; no code is run");
    }

    private function fail(string $message): never
    {
        $line = substr_count($this->text, "\n", 0, $this->at) + 1;
        throw new InvalidArgumentException("line $line: $message");
    }
}
