<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Maintenance;

use Cfgstore\Connection;
use Cfgstore\Laravel\Source;

/**
 * The key whose existence takes all hosts down. Its value holds the options of `artisan down`.
 *
 * @internal
 */
class Flag
{
    private const KEY = 'maintenance';

    public function __construct(private readonly Source $source)
    {
    }

    /** @param array<string, mixed> $payload */
    public function activate(#[\SensitiveParameter] array $payload): void
    {
        // The ttl keeps the secret of `artisan down` out of the history.
        $this->source->state()->put(self::KEY, $payload, ttl: Connection::LONGEST_TTL_SECS);
    }

    public function deactivate(): void
    {
        $this->source->state()->delete(self::KEY);
    }

    public function active(): bool
    {
        return $this->source->state()->has(self::KEY);
    }

    /** @return array<string, mixed> */
    public function data(): array
    {
        $payload = $this->source->state()->get(self::KEY, null);
        return is_array($payload) ? $payload : [];
    }
}
