<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/**
 * Reads values and evaluates flags: everything that Client and View have in common. Client documents the methods.
 *
 * The interfaces let an application use the Composer package's fake, or a mock, instead of the extension.
 */
interface ReaderInterface
{
    public function get(string $key, #[\SensitiveParameter] mixed $default = null): mixed;

    /** @return ($default is null ? int|null : int) */
    public function getInt(string $key, #[\SensitiveParameter] ?int $default = null): ?int;

    /** @return ($default is null ? float|null : float) */
    public function getFloat(string $key, #[\SensitiveParameter] ?float $default = null): ?float;

    /** @return ($default is null ? bool|null : bool) */
    public function getBool(string $key, #[\SensitiveParameter] ?bool $default = null): ?bool;

    /** @return ($default is null ? string|null : string) */
    public function getString(string $key, #[\SensitiveParameter] ?string $default = null): ?string;

    /** @return ($default is null ? array|null : array) */
    public function getArray(string $key, #[\SensitiveParameter] ?array $default = null): ?array;

    public function has(string $key): bool;

    public function all(string $prefix = ''): array;

    public function tree(string $prefix = ''): array;

    public function entry(string $key): Entry;

    public function getBytes(string $key, #[\SensitiveParameter] ?string $default = null): ?string;

    public function revision(): int;

    public function cacheKey(): string;

    public function flag(string $name, #[\SensitiveParameter] mixed $default = false, mixed $context = null): mixed;

    public function flagDetails(string $name, #[\SensitiveParameter] mixed $default = false, mixed $context = null): FlagDetails;
}
