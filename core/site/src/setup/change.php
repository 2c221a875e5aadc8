<?php

// Changes some variables in this process alone, lets a framework's loader start the application, and says which arrive.

declare(strict_types=1);

namespace Cfgstore\Setup;

final class Change
{
    /** A shorter value may be equal to another setting by chance. */
    private const MIN_TELLING_BYTES = 8;

    /** @var array<string, string> */
    public array $oldValues = [];

    private bool $isLinked;

    public function __construct()
    {
        $this->isLinked = getenv('CFGSTORE_INJECTED_SECRETS') !== false;
        foreach (explode(' ', (string) getenv('CFGSTORE_CHANGED')) as $name) {
            $old = getenv($name);
            if ($old === false) {
                continue;
            }
            $this->oldValues[$name] = $old;
            $_ENV[$name] = $_SERVER[$name] = $old . self::markOf($name);
            if (function_exists('putenv')) {
                putenv("{$name}={$old}" . self::markOf($name));
            }
        }
    }

    /**
     * @param array<mixed> $settings
     * @return list<string> the variables whose changed value is in one of the settings
     */
    public function arrivedIn(array $settings): array
    {
        $all = implode("\n", self::textsIn($settings));
        $hasArrived = static fn(string $name): bool => str_contains($all, self::markOf($name));
        return array_values(array_filter(array_keys($this->oldValues), $hasArrived));
    }

    /**
     * @param array<mixed> $settings
     * @return list<string> those whose old value is in one of the settings instead
     */
    public function hiddenIn(array $settings): array
    {
        $all = implode("\n", self::textsIn($settings));
        // A URL or a DSN may hold a password too.
        $isThere = static function (string $old) use ($all): bool {
            return preg_match('/(^|[:=])' . preg_quote($old, '/') . '($|[@;&])/m', $all) === 1;
        };
        $old = array_filter($this->tellingValues(), $isThere);
        return array_values(array_diff(array_keys($old), $this->arrivedIn($settings)));
    }

    /** @return list<string> those whose old value stands in a PHP file */
    public function writtenIn(string $file): array
    {
        $code = is_readable($file) ? (string) file_get_contents($file) : '';
        $isWritten = static fn(string $value): bool => str_contains($code, var_export($value, return: true))
            || str_contains($code, "\"{$value}\"");
        return array_keys(array_filter($this->tellingValues(), $isWritten));
    }

    /** @param array<string, mixed> $result */
    public function finish(array $result): never
    {
        while (ob_get_level() > 0 && ob_end_clean()) {
            continue;
        }
        $result['is_linked'] = $this->isLinked;
        echo "\ncfgstore: ", json_encode($result, JSON_INVALID_UTF8_SUBSTITUTE), "\n";
        exit(0);
    }

    /** @return array<string, string> */
    private function tellingValues(): array
    {
        return array_filter($this->oldValues, static fn(string $old): bool => strlen($old) >= self::MIN_TELLING_BYTES);
    }

    private static function markOf(string $name): string
    {
        return 'cfgstore' . hash('crc32b', $name);
    }

    /**
     * @param array<mixed> $settings
     * @return list<string>
     */
    private static function textsIn(array $settings): array
    {
        $texts = [];
        array_walk_recursive($settings, static function (mixed $value) use (&$texts): void {
            if (is_string($value)) {
                $texts[] = $value;
            }
        });
        return $texts;
    }
}

(static function (Change $change): void {
    try {
        /** @var callable(Change): void $start */
        $start = eval((string) getenv('CFGSTORE_LOADER'));
        $start($change);
    } catch (\Throwable $error) {
        // The message of an exception may quote a secret.
        $change->finish(['error' => $error::class . " in {$error->getFile()}:{$error->getLine()}"]);
    }
})(new Change());
