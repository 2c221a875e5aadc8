<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/** See Transaction. */
interface TransactionInterface
{
    public function ifRevision(string $key, int $revision): static;

    public function ifExists(string $key): static;

    public function ifAbsent(string $key): static;

    public function ifHeld(LockInterface $lock): static;

    public function put(string $key, #[\SensitiveParameter] mixed $value, ?float $ttl = null): static;

    public function putBytes(string $key, #[\SensitiveParameter] string $bytes, ?float $ttl = null): static;

    public function delete(string $key): static;

    public function comment(string $text): static;

    public function commit(): int;
}
