<?php

declare(strict_types=1);

namespace Cfgstore;

use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\Exception\UnavailableException;
use Cfgstore\Fake\FakeClient;
use Cfgstore\Fake\Internal\Check;
use Cfgstore\Fake\Store;

/**
 * Creates clients from an application's settings. Nothing connects before a client's first use.
 *
 * In the options, null and '' mean "not set", and other names are ignored:
 * - `prefix`, `merge`, `endpoints`: see the constructor of Client.
 * - `layers`: a list, or a string with commas. Set either this or `prefix`.
 * - `require_endpoints`: raises cfgstore.require_endpoints for this request, in the order auto, warn, off, on.
 * - `state_prefix`: see state().
 * - `fake`: an array of values or a directory, which a FakeClient serves below the (first) prefix.
 * - `fake_file`: with `fake`, a file through which the clients of state() share their keys between processes.
 * - `fake_store`: with `fake`, a Fake\Store that gives the clients of open() and state() one clock and one revision.
 */
final class Connection
{
    /** The store's limit. State that has no end is written with it, because a key with a ttl has no history. */
    public const LONGEST_TTL_SECS = 10 * 365 * 86400;

    private const OLDEST_EXTENSION = '0.6.0';

    /**
     * Returns the client for the application's configuration.
     *
     * @param array<string, mixed> $options
     *
     * @throws UnavailableException     The extension is not loaded or is too old, and there is no `fake`.
     * @throws InvalidArgumentException An option is invalid.
     */
    public static function open(#[\SensitiveParameter] array $options): ClientInterface
    {
        $arguments = self::arguments($options);
        $fake = self::option($options, 'fake', 'array', 'string');
        if ($fake === null) {
            // These two are late parameters of Client, and PHP would parse the default of each one before them.
            return $arguments['layers'] === null && !$arguments['merge']
                ? self::client($options, prefix: $arguments['prefix'])
                : self::client($options, ...$arguments);
        }
        $arguments['store'] = self::option($options, 'fake_store', Store::class);
        return match (true) {
            is_array($fake) => new FakeClient($fake, ...$arguments),
            is_dir($fake) => FakeClient::fromDirectory($fake, ...$arguments),
            default => throw new InvalidArgumentException(
                "The cfgstore option \"fake\" must be an array of values or a directory. \"$fake\" is not a directory.",
            ),
        };
    }

    /**
     * Returns the client for what a running application writes: locks, maintenance mode and cached values.
     *
     * Its prefix is `state_prefix`. The default lies beside the configuration, so that watches, exports and
     * `cfgctl apply --prune` do not see it: `/shop/prod/` has `/shop/prod.state/`. Several layers have no default.
     *
     * With an empty prefix, the default is `.state/`.
     *
     * @param array<string, mixed> $options
     *
     * @throws Exception\ExceptionInterface See open().
     */
    public static function state(#[\SensitiveParameter] array $options): ClientInterface
    {
        $prefix = self::statePrefix($options);
        if (self::option($options, 'fake', 'array', 'string') === null) {
            return self::client($options, prefix: $prefix);
        }
        $file = self::option($options, 'fake_file', 'string');
        $store = $file === null ? self::option($options, 'fake_store', Store::class) : new Store($file);
        return new FakeClient(prefix: $prefix, store: $store);
    }

    /**
     * Finds mistakes in the options before their first use. It needs neither the extension nor a store.
     *
     * @param array<string, mixed> $options
     * @param bool $needsSlash Whether prefixes must end with a slash, because the caller chooses the keys below them.
     *
     * @throws InvalidArgumentException
     */
    public static function check(#[\SensitiveParameter] array $options, bool $needsSlash = false): void
    {
        ['prefix' => $prefix, 'layers' => $layers] = self::arguments($options);
        self::option($options, 'fake', 'array', 'string');
        self::option($options, 'endpoints', 'array', 'string');
        $prefixes = [
            'prefix' => [$prefix ?? ''],
            'layers' => $layers ?? [''],
            'state_prefix' => [self::option($options, 'state_prefix', 'string') ?? ''],
        ];
        foreach ($prefixes as $option => $names) {
            try {
                Check::layers($names);
            } catch (InvalidArgumentException $error) {
                $cause = $error->getMessage();
                throw new InvalidArgumentException("The cfgstore option \"$option\" is invalid: $cause.");
            }
        }
        foreach (array_merge(...array_values($prefixes)) as $name) {
            if ($needsSlash && $name !== '' && !str_ends_with($name, '/')) {
                throw new InvalidArgumentException("The cfgstore prefix \"$name\" must end with a slash: \"$name/\".");
            }
        }
    }

    /**
     * Returns the prefix, or the layers, of the client of open(). It writes below the first.
     *
     * @param array<string, mixed> $options
     *
     * @return non-empty-list<string>
     */
    public static function prefixes(#[\SensitiveParameter] array $options): array
    {
        ['prefix' => $prefix, 'layers' => $layers] = self::arguments($options);
        return $layers ?? [$prefix ?? (string) ini_get('cfgstore.prefix')];
    }

    /**
     * Returns the prefix of the client of state().
     *
     * @param array<string, mixed> $options
     *
     * @throws InvalidArgumentException There are several layers, and neither `state_prefix` nor `fake`.
     */
    public static function statePrefix(#[\SensitiveParameter] array $options): string
    {
        $prefix = self::option($options, 'state_prefix', 'string');
        if ($prefix !== null) {
            return $prefix;
        }
        $prefixes = self::prefixes($options);
        // The first layer may be a host's own, and the last may be shared with other environments.
        if (count($prefixes) > 1 && self::option($options, 'fake', 'array', 'string') === null) {
            throw new InvalidArgumentException(
                'With several layers, cfgstore cannot tell which hosts share locks and other state. Set the option '
                . '"state_prefix" (in Laravel, CFGSTORE_STATE_PREFIX) to the same prefix on all of them, such as '
                . '"/shop/prod.state/".',
            );
        }
        return self::beside($prefixes[0]);
    }

    /**
     * Passes the option `require_endpoints` to the extension, for all clients of this request. Returns false if it is
     * on and the extension's setting cannot be changed.
     *
     * @param array<string, mixed> $options
     *
     * @internal
     */
    public static function requireEndpoints(#[\SensitiveParameter] array $options): bool
    {
        $wanted = $options['require_endpoints'] ?? '';
        $wanted = \is_string($wanted) ? $wanted : (string) (int) $wanted;
        $current = \ini_get('cfgstore.require_endpoints');
        if ($wanted === '' || $wanted === $current) {
            return true;
        }
        if (self::strength($wanted) <= ($current === false ? 0 : self::strength($current))) {
            return true;
        }
        return (\function_exists('ini_set') && \ini_set('cfgstore.require_endpoints', $wanted) !== false)
            || self::strength($wanted) < self::strength('on');
    }

    /**
     * Returns whether a key's value, or a part of it that a layer adds, is sealed and was opened for $view.
     *
     * @param array<string, mixed> $options The options of the view's client.
     *
     * @internal
     */
    public static function isSealed(#[\SensitiveParameter] array $options, ReaderInterface $view, string $key): bool
    {
        return self::option($options, 'fake', 'array', 'string') === null
            && self::storedForms($options)->get($key, null) !== $view->get($key, null);
    }

    /**
     * Like open() without `fake`, for a client that returns a sealed value as it is stored.
     *
     * @param array<string, mixed> $options
     *
     * @internal
     */
    public static function storedForms(#[\SensitiveParameter] array $options): ClientInterface
    {
        return self::client($options, ...self::arguments($options), keyring: '');
    }

    /**
     * Returns a view of $client, and a view of each of its layers alone, all at one revision.
     *
     * @param array<string, mixed> $options The options of $client. A fake with several layers needs `fake_store`.
     *
     * @return array{ReaderInterface, non-empty-array<string, ReaderInterface>} The layers are listed by their prefix.
     *
     * @internal
     */
    public static function views(#[\SensitiveParameter] array $options, ClientInterface $client): array
    {
        $prefixes = self::prefixes($options);
        if (count($prefixes) === 1) {
            $view = $client->view();
            return [$view, [$prefixes[0] => $view]];
        }
        $clients = [];
        foreach ($prefixes as $prefix) {
            $clients[$prefix] = $client instanceof FakeClient
                ? new FakeClient(prefix: $prefix, store: $options['fake_store'])
                : self::client($options, prefix: $prefix);
        }
        // Outside a request, a write may arrive between two views.
        do {
            $view = $client->view();
            $layers = array_map(static fn (ClientInterface $layer): ReaderInterface => $layer->view(), $clients);
        } while (end($layers)->revision() !== $view->revision());
        return [$view, $layers];
    }

    /**
     * @param array<string, mixed> $options
     *
     * @return array{prefix: ?string, layers: ?list<string>, merge: bool}
     */
    private static function arguments(#[\SensitiveParameter] array $options): array
    {
        $prefix = self::option($options, 'prefix', 'string');
        $layers = self::layers($options);
        if ($prefix !== null && $layers !== null) {
            throw new InvalidArgumentException('The cfgstore options "prefix" and "layers" are both set. Remove one.');
        }
        $merge = \filter_var($options['merge'] ?? false, \FILTER_VALIDATE_BOOL, \FILTER_NULL_ON_FAILURE)
            ?? throw new InvalidArgumentException('The cfgstore option "merge" must be true or false.');
        return ['prefix' => $prefix, 'layers' => $layers, 'merge' => $merge];
    }

    private static function strength(string $requireEndpoints): int
    {
        return match (\strtolower(\trim($requireEndpoints))) {
            'auto' => 0,
            'warn' => 1,
            '', '0', 'off', 'no', 'false' => 2,
            default => 3,
        };
    }

    private static function beside(string $prefix): string
    {
        // Without a final slash, a suffix would still be below the prefix. Nothing lies beside the empty prefix.
        return str_ends_with($prefix, '/') ? substr($prefix, 0, -1) . '.state/' : ".state/$prefix";
    }

    /** @param array<string, mixed> $options */
    private static function client(#[\SensitiveParameter] array $options, mixed ...$arguments): Client
    {
        if (!\extension_loaded('cfgstore')) {
            throw new UnavailableException(
                'The PHP extension cfgstore is not loaded. Install it and add "extension=cfgstore.so" to php.ini. '
                . 'For tests and development without it, set the option "fake" to an array of values or a directory. '
                . 'In Laravel and Symfony, the variable CFGSTORE_FAKE does that.',
            );
        }
        $version = (string) \phpversion('cfgstore');
        if (\version_compare($version, self::OLDEST_EXTENSION, '<')) {
            throw new UnavailableException(
                "The PHP extension cfgstore has version $version, and this package needs " . self::OLDEST_EXTENSION
                . ' or later. Upgrade the extension, and restart PHP.',
            );
        }
        if (!self::requireEndpoints($options)) {
            throw new InvalidArgumentException(
                'The cfgstore option "require_endpoints" cannot take effect. Set cfgstore.require_endpoints=On in '
                . 'php.ini or the pool.',
            );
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
        if (!isset($options['layers'])) {
            return null;
        }
        $layers = self::option($options, 'layers', 'array', 'string') ?? [];
        return \array_values(\is_string($layers) ? array_map(trim(...), explode(',', $layers)) : $layers) ?: null;
    }

    /** @param array<string, mixed> $options */
    private static function option(#[\SensitiveParameter] array $options, string $name, string ...$types): mixed
    {
        $value = $options[$name] ?? '';
        // getenv() returns false for a variable that is not set.
        if ($value === '' || $value === false) {
            return null;
        }
        $type = \get_debug_type($value);
        return \in_array($type, $types, true) ? $value : throw new InvalidArgumentException(
            "The cfgstore option \"$name\" must be of type " . implode(' or ', $types) . ", not $type.",
        );
    }
}
