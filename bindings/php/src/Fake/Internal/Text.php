<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * Turns the bytes of a file into text, as core/common/src/text.rs does for cfgctl.
 *
 * @internal
 */
final class Text
{
    /** A byte order mark, and the format of its code units for unpack(). */
    private const ENCODINGS = [
        '/^\xff\xfe/' => 'v',
        '/^\xfe\xff/' => 'n',
    ];

    /** Returns UTF-8 without a byte order mark and with LF for every line end, or null if the bytes are no text. */
    public static function decode(string $bytes): ?string
    {
        $text = $bytes;
        foreach (self::ENCODINGS as $start => $format) {
            if (preg_match($start, $bytes)) {
                $text = self::ofUnits($bytes, $format);
                break;
            }
        }
        return $text === null || str_contains($text, "\0")
            ? null
            : preg_replace(['/^\x{feff}+/u', '/\r\r?\n|\r/'], ['', "\n"], $text);
    }

    /** Returns a character as a JSON string holds it. With that, JSON does the work of an optional extension. */
    private static function escape(int $code): string
    {
        return $code > 0xffff
            ? sprintf('\u%04x\u%04x', 0xd7c0 + ($code >> 10), 0xdc00 + ($code & 0x3ff))
            : sprintf('\u%04x', $code);
    }

    private static function ofUnits(string $bytes, string $format): ?string
    {
        if (strlen($bytes) % strlen(pack($format, 0)) !== 0) {
            return null;
        }
        $json = '';
        foreach (str_split($bytes, 4096) as $part) {
            $json .= implode(array_map(self::escape(...), unpack("$format*", $part)));
        }
        return json_decode("\"$json\"");
    }
}
