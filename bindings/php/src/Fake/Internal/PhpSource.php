<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\InvalidArgumentException;

/**
 * A position in the text of a PHP file, and the literals there.
 *
 * @internal
 */
final class PhpSource
{
    private const SPACE = '(?:\s++|(?://|\#(?!\[))(?:[^\n?]++|\?(?!>))*+|/\*.*?\*/)*+';
    private const DIGITS = '\d+(?:_\d+)*';
    private const FLOAT = '(?:' . self::DIGITS . '(?:\.(?:' . self::DIGITS . ')?)?|\.' . self::DIGITS . ')'
        . '(?:e[-+]?' . self::DIGITS . ')?';
    private const ESCAPE = '/\\\\(?:u\{([[:xdigit:]]{1,6})\}|x[[:xdigit:]]{1,2}|[0-7]{1,3}|[nrtvfe\\\\$"{])'
        . '|(\$[a-zA-Z_{\x80-\xff]|\{\$)/';

    private int $at = 0;

    public function __construct(private readonly string $text)
    {
    }

    /** Consumes a string or a number, if one comes next. */
    public function literal(): string|int|float|null
    {
        if (($quoted = $this->take("'(?:[^'\\\\]++|\\\\.)*+'")) !== null) {
            return strtr(substr($quoted, 1, -1), ["\\'" => "'", '\\\\' => '\\']);
        }
        if (($quoted = $this->take('"(?:[^"\\\\]++|\\\\.)*+"')) !== null) {
            return preg_replace_callback(self::ESCAPE, $this->unescape(...), substr($quoted, 1, -1));
        }
        if (($opening = $this->take('<<<[ \t]*(?:\w+|"\w+"|\'\w+\')\n')) !== null) {
            return $this->heredoc(trim($opening, "< \t\n\"'"), str_contains($opening, "'"));
        }
        if (($number = $this->take('0(?:x[\da-f_]++|b[01_]++|o[0-7_]++|[0-7_]++(?![\w.]))')) !== null) {
            return intval(str_ireplace(['_', 'o'], '', $number), 0);
        }
        if (($number = $this->take('(?!0\d+(?![\w.]))' . self::FLOAT)) !== null) {
            return +str_replace('_', '', $number);
        }
        return null;
    }

    private function heredoc(string $label, bool $isRaw): string
    {
        preg_match("/^([ \\t]*)$label(?![\\w\\x80-\\xff])/m", $this->text, $end, PREG_OFFSET_CAPTURE, $this->at)
            ?: $this->fail('the heredoc is not closed');
        [[$closing, $offset], [$indent]] = $end;
        $body = substr($this->text, $this->at, max(0, $offset - $this->at - 1));
        $this->at = $offset + strlen($closing);
        $lines = [];
        foreach (explode("\n", $body) as $line) {
            if (!str_starts_with($line, $indent) && !str_starts_with($indent, $line)) {
                $this->fail('each line of a heredoc must be indented at least like its end');
            }
            $lines[] = substr($line, strlen($indent));
        }
        $unescape = fn (array $match) => $match[0] === '\"' ? $match[0] : $this->unescape($match);
        return $isRaw ? implode("\n", $lines) : preg_replace_callback(self::ESCAPE, $unescape, implode("\n", $lines));
    }

    /** @param list<string> $match */
    private function unescape(array $match): string
    {
        return match (true) {
            isset($match[2]) => $this->fail('a variable would have to be executed; use single quotes'),
            isset($match[1]) => Json::parse('"' . Text::escape((int) hexdec($match[1])) . '"'),
            $match[0] === '\{' => $match[0],
            $match[0] === '\e' => "\e",
            default => stripcslashes($match[0]),
        };
    }

    /** Skips white space and comments, then consumes and returns what matches. */
    public function take(string $pattern): ?string
    {
        preg_match('~\G' . self::SPACE . "($pattern)?~is", $this->text, $match, PREG_UNMATCHED_AS_NULL, $this->at)
            ?: $this->fail('a string or comment is too long');
        $this->at += strlen($match[0]);
        return $match[1];
    }

    public function expect(string $pattern, string $what): string
    {
        return $this->take($pattern) ?? $this->fail("expected $what; no code is run");
    }

    public function fail(string $message): never
    {
        $line = substr_count($this->text, "\n", 0, $this->at) + 1;
        throw new InvalidArgumentException("line $line: $message");
    }
}
