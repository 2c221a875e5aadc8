<?php

declare(strict_types=1);

namespace Cfgstore\Laravel;

use Cfgstore\ClientInterface;
use Cfgstore\Connection;
use Cfgstore\Envelope;
use Cfgstore\Exception\ExceptionInterface;
use Cfgstore\Exception\KeyNotFoundException;
use Cfgstore\Exception\SealedException;
use Cfgstore\Fake\Store;
use Cfgstore\ReaderInterface;
use Cfgstore\View;

/**
 * An application's clients, and the revision that config() reads. The repository and its clones share it.
 *
 * @internal
 */
final class Source
{
    /** See Facades\Cfgstore::flagAttributesUsing(). */
    public ?\Closure $flagAttributes = null;
    private ?ClientInterface $client = null;
    private ?ClientInterface $state = null;
    private ?ReaderInterface $view = null;
    /** @var array<string, ReaderInterface> With the setting `layers`, each layer at the revision of the view. */
    private array $layers = [];
    /** @var array<array-key, SealedException> Why the view could not decrypt each of these keys. */
    private array $sealedErrors = [];
    /** The view's cache key. It is taken only outside a unit of work, because it draws the lots of releases. */
    private ?string $viewKey = null;
    /** Why there is no view. A unit of work keeps it, so that it waits for an absent store only once. */
    private ?ExceptionInterface $failure = null;
    private bool $suspended = false;
    /** @var \WeakMap<ConfigRepository, true>|null */
    private ?\WeakMap $repositories = null;

    /**
     * @param array<string, mixed> $settings See config/cfgstore.php. Without any, config() gets only the files.
     * @param bool $held Whether a request or job is running, whose reads stay at one revision.
     */
    public function __construct(#[\SensitiveParameter] private array $settings, public bool $held)
    {
        if (isset($settings['fake'])) {
            $this->settings['fake_store'] = new Store();
        }
    }

    public function client(): ClientInterface
    {
        return $this->client ??= Connection::open($this->settings);
    }

    public function state(): ClientInterface
    {
        return $this->state ??= Connection::state($this->settings);
    }

    /** @param array<string, mixed>|string $values Values by key, or a directory. */
    public function fake(#[\SensitiveParameter] array|string $values): ClientInterface
    {
        $this->settings = ['fake' => $values, 'fake_file' => null, 'fake_store' => new Store()] + $this->settings;
        $this->client = $this->state = null;
        $this->reset();
        return $this->client();
    }

    /** @return array<string, mixed> The options of the clients; see Connection. */
    public function options(): array
    {
        return $this->settings;
    }

    public function attach(ConfigRepository $repository): void
    {
        // Without settings, a repository reads nothing that it would have to forget.
        if ($this->settings) {
            $this->repositories ??= new \WeakMap();
            $this->repositories[$repository] = true;
        }
    }

    /** Hides the store for as long as config:cache runs, so that no provider can copy a value into its file. */
    public function suspendWhileCaching(): void
    {
        $this->suspended = true;
    }

    /** Starts or ends a unit of work. The next read takes a new view. */
    public function hold(bool $held): void
    {
        $this->held = $held;
        $this->reset();
    }

    /** Outside a unit of work: drops what was read if the store or the lot in a release has changed. */
    public function follow(): void
    {
        try {
            if ($this->view === null || $this->client->cacheKey() === $this->viewKey) {
                return;
            }
        } catch (ExceptionInterface) {
            // The next read reports it.
        }
        $this->reset();
    }

    /**
     * Returns the stored keys that begin with $name, or null if this caller gets only the files.
     *
     * @return array<array-key, mixed>|null
     */
    public function read(string $name): ?array
    {
        if (!$this->settings || ($this->suspended && $this->isHidden())) {
            return null;
        }
        try {
            return $this->listing($this->view ??= $this->openView(), $name);
        } catch (ExceptionInterface $error) {
            Failure::raise($error);
            return null;
        }
    }

    /**
     * For a name that read() has returned, returns the keys of each layer that has a later one, and so may override it.
     * The first layer comes last.
     *
     * @return list<array<array-key, mixed>>
     */
    public function overrides(string $name): array
    {
        $overrides = [];
        try {
            foreach (array_reverse(array_slice($this->layers, 0, -1)) as $layer) {
                $overrides[] = $this->listing($layer, $name);
            }
        } catch (ExceptionInterface $error) {
            Failure::raise($error);
        }
        return $overrides;
    }

    /** Returns why read() has left the value of a key sealed. */
    public function sealedError(string $key): SealedException
    {
        return $this->sealedErrors[$key] ?? Envelope::error($key);
    }

    /**
     * Returns View::section() for a name that read() has returned, or `[]` if the view cannot provide it.
     *
     * @return array{}|array{values: mixed, keys: array<array-key, mixed>|string}
     */
    public function nested(string $name): array
    {
        try {
            return $this->view instanceof View ? $this->view->section($name) : [];
        } catch (ExceptionInterface) {
            return [];
        }
    }

    /**
     * Returns the first names of the stored keys, or none if the store cannot be read.
     *
     * @param list<array-key> $fallback The names to use if a secret that cannot be decrypted prevents the listing.
     *
     * @return list<string>
     */
    public function sectionNames(array $fallback): array
    {
        try {
            $keys = $this->isHidden() ? [] : array_keys(($this->view ??= $this->openView())->all(''));
        } catch (ExceptionInterface $error) {
            $keys = $error instanceof SealedException ? $fallback : [];
        }
        $names = array_map(static fn (int|string $key): string => substr("$key", 0, strcspn("$key", './')), $keys);
        return array_values(array_unique($names));
    }

    /**
     * Returns whether a part of a key that read() has returned is a list in JSON, and so replaces a map, or null if it
     * is gone. PHP decodes `{}` and `[]` alike. An empty list is logged, because PHP also writes an empty map that way.
     *
     * @param list<array-key> $path
     */
    public function replacesMap(string $key, array $path): ?bool
    {
        foreach ($this->layers ?: [Connection::prefixes($this->settings)[0] => $this->view] as $layer => $view) {
            $value = json_decode($view->getBytes($key, 'null'));
            foreach ($path as $name) {
                $value = ((array) $value)[$name] ?? null;
            }
            if ($value === []) {
                $fields = array_map(static fn (int|string $name): string => addcslashes("$name", '.\\'), $path);
                $quoted = "'" . str_replace("'", "'\\''", implode('.', [$layer . $key, ...$fields])) . "'";
                Warning::log("A stored [] hides a map of config(). If that is not intended, run: cfgctl unset $quoted");
            }
            if ($value !== null) {
                return is_array($value);
            }
        }
        return null;
    }

    /** Returns the reader of flags. Without a view it is the client, which knows whether the failure throws. */
    public function flags(): ReaderInterface
    {
        try {
            return $this->held ? $this->view ??= $this->openView() : $this->client();
        } catch (ExceptionInterface) {
            return $this->client();
        }
    }

    /** @return array<array-key, mixed> A value that cannot be decrypted stays sealed, and fails only its own reads. */
    private function listing(ReaderInterface $view, string $name): array
    {
        try {
            return $view->all($name);
        } catch (SealedException $error) {
            if (isset($this->settings['fake'])) {
                throw $error;
            }
        }
        $values = Connection::storedForms($this->settings)->all($name);
        foreach (array_keys($values) as $key) {
            try {
                $values[$key] = $view->get((string) $key);
            } catch (KeyNotFoundException) {
                unset($values[$key]);
            } catch (SealedException $error) {
                $this->sealedErrors[$key] = $error;
            }
        }
        return $values;
    }

    private function isHidden(): bool
    {
        return !$this->settings || ($this->suspended && ($this->suspended = Caller::isCachingConfig()));
    }

    private function openView(): ReaderInterface
    {
        if ($this->failure !== null && ($this->held || Failure::isBeingReported())) {
            throw $this->failure;
        }
        try {
            if (empty($this->settings['layers'])) {
                $view = $this->client()->view();
            } else {
                [$view, $this->layers] = Connection::views($this->settings, $this->client());
            }
            $this->viewKey = $this->held ? null : $view->cacheKey();
            return $view;
        } catch (ExceptionInterface $error) {
            throw $this->failure = Failure::explain($error);
        }
    }

    private function reset(): void
    {
        $this->view = $this->failure = null;
        $this->layers = $this->sealedErrors = [];
        foreach ($this->repositories ?? [] as $repository => $attached) {
            $repository->forgetReads();
        }
    }
}
