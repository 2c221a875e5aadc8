<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\ExtendedClientInterface;
use Cfgstore\Fake\Internal\Check;
use Cfgstore\Fake\Internal\Directory;
use Cfgstore\Fake\Internal\Journal;
use Cfgstore\Fake\Internal\Json;
use Cfgstore\Fake\Internal\Layers;
use Cfgstore\Fake\Internal\Plan;
use Cfgstore\Fake\Internal\Reads;
use Cfgstore\Fake\Internal\Recipes;
use Cfgstore\Fake\Internal\State;
use Cfgstore\Fake\Internal\Target;
use Cfgstore\Fake\Internal\Write;
use Cfgstore\LockRunnerInterface;
use Cfgstore\Missing;
use Cfgstore\SubjectCookie;
use Cfgstore\ValueWatchFactoryInterface;

/**
 * A client in plain PHP, for tests and development. Cfgstore\Client documents the methods.
 *
 * It behaves like the real client, with these differences:
 *
 * - It has no history, schemas, keyring, notifications, change sets, releases, shared work, permissions or streams
 *   for event loops. A read of a sealed value throws SealedException.
 * - Every key named `env/NAME` is a variable, whose references are replaced. Listings include it.
 * - services() has one host, in the data centre `dc1`. TTL checks follow the fake's clock. HTTP and TCP checks are not
 *   run, and pass unless they name a `status`.
 * - cacheKey() is the revision, and setSubject() has no effect.
 * - A flag that is off or has no rule is evaluated as by the extension. Rules are neither checked nor evaluated: for
 *   such a flag, flag() throws UnsupportedException, and flagDetails() has the error GENERAL. Use putFlag().
 * - Reads see the newest revision, also under a web server, unless you call beginRequest(), pin() or view().
 * - A lock is never lost, unless the files of its Store are removed. A dropped lock is noticed only in its own Store.
 *   A fiber's lock fences another fiber only while the holder runs that one. When the holder ends, the lock
 *   passes to the main code.
 * - A call that waits takes real time. A watch can go back 1,000 revisions.
 *
 * Without the extension, the package declares its interfaces, exceptions, Entry, Change and FlagDetails. It declares
 * neither Client nor cfgstore_get(), so that a host without the extension fails and does not run on made-up values.
 */
final class FakeClient implements ExtendedClientInterface, ValueWatchFactoryInterface, LockRunnerInterface
{
    use Reads;
    use Recipes;

    /**
     * @param array<mixed>      $values Keys and their values, which are written below the (first) prefix.
     * @param list<string>|null $layers
     * @param Store|null        $store  Pass one store to clients that must see each other's keys and locks.
     */
    public function __construct(
        #[\SensitiveParameter] array $values = [],
        ?string $prefix = null,
        ?array $layers = null,
        bool $merge = false,
        ?Store $store = null,
    ) {
        Check::that($prefix === null || $layers === null, 'pass either a prefix or layers');
        Check::layers($layers ??= [$prefix ?? '']);
        $this->layers = new Layers(array_values($layers), $merge);
        $this->prefix = $this->layers->prefixes[0];
        $this->store = $store ?? new Store();
        $this->load(array_map(Json::encode(...), $values));
    }

    /**
     * Loads the JSON and PHP files of a directory, with the keys that `cfgctl apply -f` gives them.
     *
     * It runs the PHP files, which cfgctl does not. It rejects YAML, TOML, INI, .properties and .env files.
     *
     * @param list<string>|null $layers
     *
     * @throws InvalidArgumentException A file is invalid, or has a format that only cfgctl reads.
     */
    public static function fromDirectory(
        string $directory,
        ?string $prefix = null,
        ?array $layers = null,
        bool $merge = false,
        ?Store $store = null,
    ): self {
        $client = new self([], $prefix, $layers, $merge, $store);
        $client->load(Directory::read($directory));
        return $client;
    }

    /** Moves the store's clock forward, so that keys expire. */
    public function advance(float $seconds): void
    {
        $this->store->advance($seconds);
    }

    /** Returns the Unix time of the store's clock, in seconds. */
    public function now(): float
    {
        return $this->store->access(static fn (State $state): float => $state->now());
    }

    /** Replaces a flag with one that gives this value to everybody, and returns the revision. */
    public function putFlag(string $name, #[\SensitiveParameter] mixed $value): int
    {
        $flag = ['state' => 'ENABLED', 'variants' => ['pinned' => $value], 'defaultVariant' => 'pinned'];
        // A name with dots is a flag of its own, and no field of another one.
        $write = [Check::key($this->prefix, "flags/$name") => [Json::encode($flag), null]];
        return $this->store->write(static fn (State $state): int => $state->apply($write));
    }

    public function withPrefix(string $prefix): self
    {
        Check::prefix($prefix);
        $layers = array_map(static fn (string $layer): string => $layer . $prefix, $this->layers->prefixes);
        return new self([], null, $layers, $this->layers->merge, $this->store);
    }

    public function view(): FakeView
    {
        return new FakeView($this->snapshot(), $this->layers, $this->journal());
    }

    public function put(
        string $key,
        #[\SensitiveParameter] mixed $value,
        ?int $ifRevision = null,
        string $comment = '',
        ?float $ttl = null,
    ): int {
        return $this->guarded($key, $ifRevision, $comment)->put($key, $value, $ttl)->commit();
    }

    public function putBytes(
        string $key,
        #[\SensitiveParameter] string $bytes,
        ?int $ifRevision = null,
        string $comment = '',
        ?float $ttl = null,
    ): int {
        return $this->guarded($key, $ifRevision, $comment)->putBytes($key, $bytes, $ttl)->commit();
    }

    public function delete(string $key, ?int $ifRevision = null, string $comment = ''): int
    {
        return $this->guarded($key, $ifRevision, $comment)->delete($key)->commit();
    }

    public function set(
        string $path,
        #[\SensitiveParameter] mixed $value,
        ?int $ifRevision = null,
        string $comment = '',
    ): int {
        $write = new Write('set', $path, Json::encode($value));
        return $this->guarded($path, $ifRevision, $comment)->write($write)->commit();
    }

    public function remove(string $path, ?int $ifRevision = null, string $comment = ''): int
    {
        return $this->guarded($path, $ifRevision, $comment)->write(new Write('remove', $path))->commit();
    }

    public function expire(string $key, float $ttl, ?int $ifRevision = null): int
    {
        Check::ttl($ttl);
        return $this->store->write(function (State $state) use ($key, $ttl, $ifRevision): int {
            $this->store->claims()->checkFence($state);
            $bytes = $state->records[$this->expiringKey($state, $key)]->bytes ?? null;
            if ($bytes === null && !$ifRevision) {
                throw $this->notFound($key);
            }
            return $this->guarded($key, $ifRevision)->putBytes($key, $bytes ?? '', $ttl)->commitTo($state);
        });
    }

    public function ttl(string $key): ?float
    {
        return $this->store->access(function (State $state) use ($key): ?float {
            $full = $this->expiringKey($state, $key);
            return match (true) {
                isset($state->deadlines[$full]) => max(0.0, $state->deadlines[$full] - $state->now()),
                isset($state->records[$full]) => null,
                default => throw $this->notFound($key),
            };
        });
    }

    public function transaction(): FakeTransaction
    {
        return new FakeTransaction($this->store, $this->layers);
    }

    public function watchValue(
        string $name,
        #[\SensitiveParameter] mixed $default = Missing::Throws,
        ?float $timeout = null,
    ): FakeValueWatch {
        return new FakeValueWatch($this->store, $this->layers, $name, $default, $timeout ?? INF);
    }

    public function withLock(string $name, callable $callback, float $ttl = 10.0, float $wait = 0.0): mixed
    {
        if ((new \ReflectionFunction($callback(...)))->isGenerator()) {
            throw new \TypeError('the callback must not be a generator, whose body would run after the call');
        }

        $lock = $this->lock($name, $ttl, $wait);
        $failure = null;
        try {
            $result = $callback($lock);
            if ($result instanceof \Generator) {
                throw new \TypeError('the callback must not return a generator, which would run after the release');
            }
            return $result;
        } catch (\Throwable $failure) {
            throw $failure;
        } finally {
            if (!$lock->place->leaveQuietly()) {
                $lock->place->throwLoss($failure);
            }
        }
    }

    public function watch(string $prefix = '', ?float $timeout = null, ?int $fromRevision = null): FakeWatch
    {
        return new FakeWatch($this->subscribe($prefix, $fromRevision), $timeout ?? INF);
    }

    public function subscribe(string $prefix = '', ?int $fromRevision = null): FakeSubscription
    {
        return new FakeSubscription($this->store, $this->layers, $prefix, $fromRevision);
    }

    public function services(): FakeServices
    {
        return new FakeServices($this->store);
    }

    public function refresh(): int
    {
        $this->store->refresh();
        return $this->revision();
    }

    public function sync(): int
    {
        return $this->refresh();
    }

    public function pin(): int
    {
        $this->store->setPinned(true);
        return $this->revision();
    }

    public function unpin(): void
    {
        $this->store->setPinned(false);
    }

    public function beginRequest(): void
    {
        $this->store->beginUnit();
    }

    /** The fake has no releases, so the subject has no effect. */
    public function setSubject(\Stringable|string|int|null $subject): void
    {
        Check::size('the subject', strlen((string) $subject), SubjectCookie::MAX_BYTES);
    }

    public function endRequest(bool $failed = false): void
    {
        $this->store->endUnit();
    }

    public function offsetGet(mixed $offset): mixed
    {
        return $this->get(self::keyOf($offset));
    }

    public function offsetExists(mixed $offset): bool
    {
        return trim($this->test(self::keyOf($offset))->bytes ?? 'null', " \t\n\r") !== 'null';
    }

    public function offsetSet(mixed $offset, #[\SensitiveParameter] mixed $value): void
    {
        $this->put(self::keyOf($offset), $value);
    }

    public function offsetUnset(mixed $offset): void
    {
        $this->delete(self::keyOf($offset));
    }

    private static function keyOf(string|int $offset): string
    {
        return (string) $offset;
    }

    private function snapshot(): State
    {
        return $this->store->snapshot();
    }

    private function journal(): Journal
    {
        return $this->store->journal($this->layers);
    }

    /**
     * Like `cfgctl apply`, this writes the keys that differ in one revision.
     *
     * @param array<string> $documents
     */
    private function load(#[\SensitiveParameter] array $documents): void
    {
        if ($documents === []) {
            return;
        }
        $this->store->write(function (State $state) use ($documents): void {
            $writes = [];
            foreach ($documents as $key => $bytes) {
                $full = Check::key($this->prefix, (string) $key);
                Check::size("key \"$full\" with its value", strlen($full . $bytes), Check::MAX_REQUEST_BYTES);
                if (($state->records[$full]->bytes ?? null) !== $bytes) {
                    $writes[$full] = [$bytes, null];
                }
            }
            $state->apply($writes);
        });
    }

    private function guarded(string $key, ?int $ifRevision, string $comment = ''): FakeTransaction
    {
        $transaction = $this->transaction()->comment($comment);
        return match ($ifRevision) {
            null => $transaction,
            0 => $transaction->ifAbsent($key),
            default => $transaction->ifRevision($key, $ifRevision),
        };
    }

    /** Returns the key with its prefix, unless the name is a field. */
    private function expiringKey(State $state, string $name): string
    {
        $key = Check::key($this->prefix, $name);
        $field = (new Target($state->records, $this->layers, $name))->withLaterLayers()->field;
        return $field === null ? $key : throw Plan::fieldCannotExpire($name, $field);
    }
}
