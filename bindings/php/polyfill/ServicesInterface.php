<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore;

/**
 * See Services.
 *
 * @phpstan-import-type Instance from Services
 */
interface ServicesInterface
{
    /**
     * @param list<string> $tags
     *
     * @return list<Instance>
     */
    public function find(string $name, array $tags = [], bool $all = false, string $datacenter = '', bool $fallback = false): array;

    /**
     * @param list<string> $tags
     *
     * @return Instance|null
     */
    public function pick(string $name, array $tags = [], string $datacenter = '', bool $fallback = false): ?array;

    /**
     * @param list<string>                             $tags
     * @param array<string, string>|null               $meta
     * @param array{passing?: int, warning?: int}|null $weights
     */
    public function register(string $name, int $port = 0, array $tags = [], #[\SensitiveParameter] ?array $check = null, string $id = '', string $address = '', ?array $meta = null, ?array $weights = null): string;

    public function deregister(string $id): void;

    public function heartbeat(string $id, string $status = 'passing', string $note = '', string $checkId = ''): void;

    public function maintain(string $id, ?string $reason): void;

    public function pending(): ?string;

    /** @return list<Instance> */
    public function local(): array;

    /**
     * @param list<string> $tags
     *
     * @return \Iterator<int, list<Instance>>
     */
    public function watch(string $name, array $tags = [], bool $all = false, ?float $timeout = null): \Iterator;
}
