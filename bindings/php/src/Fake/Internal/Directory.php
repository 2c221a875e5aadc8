<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\InvalidArgumentException;

/**
 * Reads a directory by the rules of `cfgctl apply`, which its help states.
 *
 * @internal
 */
final class Directory
{
    private const MAX_DOCUMENTS = 100_000;
    private const OTHER_FORMATS = ['yaml', 'yml', 'ini', 'env', 'toml', 'properties'];
    private const RAW = 'cfgstore-raw';

    /** @var array<string> */
    private array $documents = [];

    /** @param string $root The real path, with a final separator. */
    private function __construct(private readonly string $root)
    {
    }

    /** @return array<string> The stored bytes of each key. */
    public static function read(string $path): array
    {
        self::check(is_dir($path), $path, 'this is not a directory');
        $directory = new self(rtrim((string) realpath($path), DIRECTORY_SEPARATOR) . DIRECTORY_SEPARATOR);
        $directory->scan($path, '');
        return $directory->documents;
    }

    private function scan(string $directory, string $prefix): void
    {
        $names = @scandir($directory);
        self::check($names !== false, $directory, 'the directory cannot be read');
        foreach ($names as $name) {
            if ($name[0] === '.' && $name !== '.env') {
                continue;
            }
            $path = "$directory/$name";
            if (is_link($path)) {
                $isInside = is_file($path) && str_starts_with((string) realpath($path), $this->root);
                self::check($isInside, $path, 'a link must lead to a file inside the directory; copy its target');
            }
            if (is_dir($path)) {
                $this->scan($path, "$prefix$name/");
                continue;
            }
            ['filename' => $stem, 'extension' => $format] = pathinfo($name) + ['extension' => ''];
            $format = strtolower($format);
            self::check(
                !in_array($format, self::OTHER_FORMATS, true),
                $path,
                'the fake reads only JSON and PHP files; convert it, for example with `cfgctl export --format json`',
            );
            if (in_array($format, ['json', 'php', self::RAW], true)) {
                $this->add($prefix . $stem, $path, $format);
            }
        }
    }

    private function add(string $key, string $path, string $format): void
    {
        self::check(!isset($this->documents[$key]), $path, "another file also maps to the key \"$key\"; keep one");
        self::check(count($this->documents) < self::MAX_DOCUMENTS, $path, 'a directory may have 100000 documents');
        self::check(is_file($path) && filesize($path) <= 16 << 20, $path, 'this is not a file of at most 16 MiB');
        $text = @file_get_contents($path);
        self::check($text !== false, $path, 'the file cannot be read');
        if ($format === self::RAW) {
            $this->documents[$key] = $text;
            return;
        }
        $text = Text::decode($text);
        self::check($text !== null, $path, 'the file is not UTF-8 or UTF-16, or has a zero byte; save it as UTF-8');
        try {
            $this->documents[$key] = $format === 'json'
                ? (new JsonText($text))->compact()
                : PhpFile::toJson($path, $text);
        } catch (\JsonException | InvalidArgumentException $error) {
            $hint = $error->getCode() === JSON_ERROR_SYNTAX ? '; JSON has no comments, final commas or NaN' : '';
            $name = strtoupper($format);
            throw new InvalidArgumentException("$path: invalid $name: {$error->getMessage()}$hint");
        }
    }

    private static function check(bool $isValid, string $path, string $message): void
    {
        Check::that($isValid, "$path: $message");
    }
}
