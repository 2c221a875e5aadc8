<?php

declare(strict_types=1);

namespace Cfgstore;

use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\Exception\UnavailableException;
use Cfgstore\Fake\FakeClient;
use Cfgstore\Fake\Store;

/**
 * Creates clients from an application's settings. Nothing connects before a client's first use.
 *
 * In the options, null and '' mean "not set", and other names are ignored:
 * - `prefix`, `merge`, `endpoints`: see the constructor of Client.
 * - `layers`: a list, or a string with commas. It takes the place of `prefix`.
 * - `state_prefix`: see state().
 * - `fake`: an array of values or a directory, which a FakeClient serves below the (first) prefix.
 * - `fake_file`: with `fake`, a file through which the clients of state() share their keys between processes.
 */
final class Connection
{
    /**
     * Returns the client for the application's configuration.
     *
     * @param array<string, mixed> $options
     *
     * @throws UnavailableException     The extension is not loaded, and there is no `fake`.
     * @throws InvalidArgumentException An option is invalid.
     */
    public static function open(#[\SensitiveParameter] array $options): ClientInterface
    {
        $layers = self::layers($options);
        $prefix = $layers === null ? self::option($options, 'prefix', 'string') : null;
        $merge = filter_var($options['merge'] ?? false, FILTER_VALIDATE_BOOL, FILTER_NULL_ON_FAILURE)
            ?? throw new InvalidArgumentException('The cfgstore option "merge" must be true or false.');
        $fake = self::option($options, 'fake', 'array', 'string');
        return match (true) {
            is_array($fake) => new FakeClient($fake, $prefix, $layers, $merge),
            is_string($fake) => FakeClient::fromDirectory($fake, $prefix, $layers, $merge),
            default => self::client($options, prefix: $prefix, layers: $layers, merge: $merge),
        };
    }

    /**
     * Returns the client for what a running application writes: locks, maintenance mode and cached values.
     *
     * Its prefix is `state_prefix`. The default lies beside the configuration, so that watches, exports and
     * `cfgctl apply --prune` do not see it: `/shop/prod/` has `/shop/prod.state/`.
     *
     * @param array<string, mixed> $options
     *
     * @throws Exception\ExceptionInterface See open().
     */
    public static function state(#[\SensitiveParameter] array $options): ClientInterface
    {
        $prefix = self::option($options, 'state_prefix', 'string') ?? self::beside(
            self::layers($options)[0]
                ?? self::option($options, 'prefix', 'string')
                ?? (string) ini_get('cfgstore.prefix'),
        );
        if (self::option($options, 'fake', 'array', 'string') !== null) {
            return new FakeClient(prefix: $prefix, store: new Store(self::option($options, 'fake_file', 'string')));
        }
        return self::client($options, prefix: $prefix);
    }

    private static function beside(string $prefix): string
    {
        // Without a final slash, a suffix would still be below the prefix. Nothing lies beside the empty prefix.
        return str_ends_with($prefix, '/') ? substr($prefix, 0, -1) . '.state/' : ".state/$prefix";
    }

    /** @param array<string, mixed> $options */
    private static function client(#[\SensitiveParameter] array $options, mixed ...$arguments): ClientInterface
    {
        if (!extension_loaded('cfgstore')) {
            throw new UnavailableException(
                'The PHP extension cfgstore is not loaded. Install it and add "extension=cfgstore.so" to php.ini. '
                . 'For tests and development without it, set the option "fake" to an array of values or a directory.',
            );
        }
        if (!is_subclass_of(Client::class, ClientInterface::class)) {
            throw new UnavailableException('The PHP extension cfgstore is older than this package. Upgrade it.');
        }
        return new Client(...$arguments, endpoints: self::option($options, 'endpoints', 'array', 'string') ?: null);
    }

    /**
     * @param array<string, mixed> $options
     *
     * @return list<string>|null
     */
    private static function layers(#[\SensitiveParameter] array $options): ?array
    {
        $layers = self::option($options, 'layers', 'array', 'string') ?? [];
        return array_values(is_string($layers) ? array_map(trim(...), explode(',', $layers)) : $layers) ?: null;
    }

    /** @param array<string, mixed> $options */
    private static function option(#[\SensitiveParameter] array $options, string $name, string ...$types): mixed
    {
        $value = $options[$name] ?? '';
        // getenv() returns false for a variable that is not set.
        if ($value === '' || $value === false) {
            return null;
        }
        $type = get_debug_type($value);
        return in_array($type, $types, true) ? $value : throw new InvalidArgumentException(
            "The cfgstore option \"$name\" must be of type " . implode(' or ', $types) . ", not $type.",
        );
    }
}
