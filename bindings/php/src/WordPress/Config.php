<?php

declare(strict_types=1);

namespace Cfgstore\WordPress;

use Cfgstore\ClientInterface;
use Cfgstore\Connection;
use Cfgstore\Envelope;
use Cfgstore\Exception\KeyNotFoundException;
use Cfgstore\ReaderInterface;

/**
 * A site's keys at one revision. wp-config.php creates it before WordPress loads, so it uses nothing of WordPress.
 *
 * view() reads any other key at the same revision, and `$client` has writes and locks. A request reads all constants,
 * so it counts in a release of any of them.
 */
final class Config
{
    private static ?self $current = null;

    /** @var array<string, ?string> The keys below constants/, each with the reason why it was ignored, or null. */
    public readonly array $constants;

    private ?ReaderInterface $view = null;
    /** The view's cache key, if it was taken between jobs. The view of a job may have the candidates of a release. */
    private ?string $viewKey = null;
    /** @var array<string, array<string, mixed>> What section() has read from the view. */
    private array $sections = [];
    private int $openJobs = 0;

    /** @param array<string, mixed> $options See Connection. */
    private function __construct(public readonly ClientInterface $client, private readonly array $options)
    {
    }

    /**
     * Defines the constants of the store, and tells the must-use plugin where the options are.
     *
     * @param string|list<string> $prefix A prefix, or layers. If empty, the setting `cfgstore.prefix` is used.
     * @param array<string, mixed>|string|null $fake Values or a directory to use in place of the extension.
     *
     * @throws KeyNotFoundException Neither the store nor wp-config.php has given WordPress a database.
     * @throws \Cfgstore\Exception\ExceptionInterface The extension is missing, or the keys cannot be read.
     */
    public static function load(
        string|array $prefix = '',
        bool $merge = false,
        ?string $endpoints = null,
        #[\SensitiveParameter] array|string|null $fake = null,
    ): self {
        $options = ['merge' => $merge, 'endpoints' => $endpoints, 'fake' => $fake];
        $environment = \defined('WP_ENVIRONMENT_TYPE') ? \WP_ENVIRONMENT_TYPE : getenv('WP_ENVIRONMENT_TYPE');
        $options['require_endpoints'] = ($environment ?: 'production') === 'production' ? 'warn' : null;
        $options[is_array($prefix) ? 'layers' : 'prefix'] = $prefix;
        Connection::check(['layers' => Connection::prefixes($options)], needsSlash: true);
        $config = new self(Connection::open($options), $options);
        $config->defineConstants();
        return self::$current = $config;
    }

    /** Returns what load() has returned, or null before that. */
    public static function current(): ?self
    {
        return self::$current;
    }

    /** @return non-empty-list<string> The prefix, or the layers. */
    public function prefixes(): array
    {
        return Connection::prefixes($this->options);
    }

    /** Returns whether the process may outlive a request. Between its jobs, it reads the newest revision. */
    public function isLongRunning(): bool
    {
        return PHP_SAPI === 'cli';
    }

    /** Returns the view of this request or job. */
    public function view(): ReaderInterface
    {
        $follows = $this->isLongRunning() && $this->openJobs === 0;
        if ($this->view === null || ($follows && $this->viewKey !== $this->client->cacheKey())) {
            $this->sections = [];
            $this->view = $this->client->view();
            $this->viewKey = $follows ? $this->view->cacheKey() : null;
        }
        return $this->view;
    }

    /**
     * Returns the values of the keys that begin with $section, by the rest of their names. Null counts as absent, so
     * that a layer can hand a name back to WordPress.
     *
     * @return array<string, mixed>
     */
    public function section(string $section): array
    {
        $view = $this->view();
        if (!isset($this->sections[$section])) {
            $values = [];
            foreach ($view->all($section) as $key => $value) {
                // Without a keyring, the extension of 0.6.0 returns the sealed form and does not throw.
                if (Envelope::is($value)) {
                    throw Envelope::error($key);
                }
                if ($value !== null) {
                    $values[substr($key, strlen($section))] = $value;
                }
            }
            $this->sections[$section] = $values;
        }
        return $this->sections[$section];
    }

    /** Returns whether a key's value, or a part of it that a layer adds, is sealed. */
    public function isSealed(string $key): bool
    {
        return Connection::isSealed($this->options, $this->view(), $key);
    }

    /** Runs $work at one revision and returns its result. Inside a web request or another job, it belongs to that. */
    public function job(callable $work): mixed
    {
        $outerJobs = $this->openJobs;
        $failed = true;
        $this->beginJob();
        try {
            $result = $work();
            $failed = false;
            return $result;
        } finally {
            // A cron event that threw inside $work has not ended its own job.
            $this->openJobs = $outerJobs + 1;
            $this->endJob($failed);
        }
    }

    /** @internal Applications use job(). */
    public function beginJob(): void
    {
        if ($this->openJobs++ === 0 && $this->isLongRunning()) {
            $this->client->beginRequest();
            $this->view = null;
        }
    }

    /** @internal */
    public function endJob(bool $failed = false): void
    {
        if (--$this->openJobs === 0 && $this->isLongRunning()) {
            $this->client->endRequest($failed);
        }
    }

    private function defineConstants(): void
    {
        $constants = [];
        foreach ($this->section('constants/') as $name => $value) {
            $constants[$name] = match (true) {
                !preg_match('/^[A-Za-z_]\w*$/D', (string) $name) => 'this is not the name of a constant',
                defined($name) || $name === '__COMPILER_HALT_OFFSET__' => 'it was defined before',
                default => null,
            };
            if ($constants[$name] === null) {
                define($name, $value);
            }
        }
        $this->constants = $constants;
        // The first read starts an empty store if there was none, and WordPress would then blame the database.
        if ($constants === [] && !defined('DB_NAME')) {
            $prefix = $this->prefixes()[0];
            throw new KeyNotFoundException(
                "cfgstore has no key below \"{$prefix}constants/\", and DB_NAME is not defined. Check the prefix and "
                . 'the setting cfgstore.endpoints or cfgstore.data_dir. Then write the keys with "cfgctl apply", or '
                . 'define the constants of the database in wp-config.php before Config::load().',
            );
        }
    }
}
