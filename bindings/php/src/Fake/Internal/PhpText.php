<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\InvalidArgumentException;

/**
 * Tells the code of a PHP file from its comments and strings. PHP's tokenizer is an optional extension, and the fake
 * needs none.
 *
 * @internal
 */
final class PhpText
{
    private const PARTS = <<<'REGEX'
        ~ (?://|\#(?!\[)) (?:[^\n?]++|\?(?!>))*+
        | /\*.*?\*/
        | '(?:[^'\\]++|\\.)*+'
        | "(?:[^"\\]++|\\.)*+"
        | <<<\h*(['"]?)(\w+)\1 (?:\n[^\n]*+)*? \n\h*\2\b
        | \?> .*? (?:<\?php|<\?=|\z)
        | (?<![\w$])__(?:DIR|FILE)__\b
        ~isx
        REGEX;

    /** Drops comments and output. A string remains if it is one word, and otherwise leaves only its variables. */
    public static function code(string $text): string
    {
        return self::replaceParts($text, static function (string $part): string {
            if (str_starts_with($part, '?>')) {
                return preg_match('/<\?(?:php|=)\z/i', $part) ? ';' : '?>';
            }
            if (preg_match('/^([\'"])\w+\1\z/', $part)) {
                return $part;
            }
            $interpolated = preg_match('/^(?:"|<<<\h*+[^\'])/', $part) ? $part : '';
            $variables = [];
            preg_match_all('/\\\\.(*SKIP)(*FAIL)|\$\w+/', $interpolated, $variables);
            return ' ' . implode(' ', $variables[0]) . ' ';
        });
    }

    /** Returns the file as eval() needs it: without its first tag, and with the values of __DIR__ and __FILE__. */
    public static function forEval(string $text, string $path): string
    {
        $text = self::replaceParts($text, static fn (string $part): string => match (strtoupper($part)) {
            '__DIR__' => var_export(dirname($path), true),
            '__FILE__' => var_export($path, true),
            default => $part,
        });
        return substr_replace($text, '', (int) stripos($text, '<?php'), strlen('<?php'));
    }

    /** @param \Closure(string): string $replace */
    private static function replaceParts(string $text, \Closure $replace): string
    {
        return preg_replace_callback(self::PARTS, static fn (array $match): string => $replace($match[0]), $text)
            ?? throw new InvalidArgumentException('a string or comment is too long; use JSON');
    }
}
