<?php

declare(strict_types=1);

namespace Cfgstore\Symfony;

use Cfgstore\ClientInterface;
use Cfgstore\Connection;
use Cfgstore\Fake\Setting;

/**
 * Creates the bundle's clients from its settings and from the variables that only a running application knows.
 *
 * @internal
 */
final class Clients
{
    /** @param array<string, mixed> $options */
    public function __construct(
        #[\SensitiveParameter] private array $options,
        ?string $fake,
        ?string $requireEndpoints,
        string $environment,
        string $projectDir,
        string $cacheDir,
    ) {
        $this->options['require_endpoints'] ??= $requireEndpoints ?? ($environment === 'prod' ? 'warn' : null);
        if ($fake !== null && !isset($options['fake'])) {
            $shared = $environment === 'test' ? null : $cacheDir;
            $this->options = Setting::resolve(['fake' => $fake] + $this->options, $projectDir, $shared);
        }
    }

    public function requireEndpoints(): void
    {
        Connection::requireEndpoints($this->options);
    }

    public function open(): ClientInterface
    {
        return Connection::open($this->options);
    }

    public function state(): ClientInterface
    {
        return Connection::state($this->options);
    }
}
