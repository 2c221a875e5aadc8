<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

/**
 * Interprets CFGSTORE_FAKE for the frameworks.
 *
 * @internal
 */
final class Setting
{
    /**
     * Makes `fake` null, an array or an absolute path. Pages and commands have different working directories.
     *
     * @param array<string, mixed> $options  See Cfgstore\Connection.
     * @param string|null          $cacheDir Where the processes of a directory's fake share their locks, unless
     *                                       `fake_file` is set. Tests pass null, so that each has its own.
     *
     * @return array<string, mixed>
     */
    public static function resolve(#[\SensitiveParameter] array $options, string $basePath, ?string $cacheDir): array
    {
        if (is_string($options['fake']) && $cacheDir !== null && is_writable($cacheDir)) {
            $options['fake_file'] ??= "$cacheDir/cfgstore-fake";
        }
        foreach (['fake', 'fake_file'] as $name) {
            $value = $options[$name] ?? null;
            // PHPUnit passes "true" on as "1".
            $switch = is_array($value) ? null : filter_var($value, FILTER_VALIDATE_BOOL, FILTER_NULL_ON_FAILURE);
            if ($switch === true && $name === 'fake') {
                // This is the setting for tests, which must not share the locks of a development server.
                return ['fake' => [], 'fake_file' => null] + $options;
            }
            if ($switch === false) {
                $options[$name] = null;
            } elseif (is_string($value) && !preg_match('#^([/\\\\]|[A-Za-z]:)#', $value)) {
                $options[$name] = "$basePath/$value";
            }
        }
        return $options;
    }
}
