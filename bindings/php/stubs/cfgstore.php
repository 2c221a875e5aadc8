<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace {

    /**
     * Returns the value of a key. Equivalent to `(new Cfgstore\Client())->get(...)`, but creates no object.
     *
     * @param string $key     Key, relative to `cfgstore.prefix`.
     * @param mixed  $default Returned if the key does not exist. If omitted, a missing key throws.
     *
     * @throws Cfgstore\Exception\KeyNotFoundException  The key does not exist and there is no default.
     * @throws Cfgstore\Exception\ExceptionInterface    See Cfgstore\Client::get().
     */
    function cfgstore_get(string $key, #[\SensitiveParameter] mixed $default = null): mixed {}
}

namespace Cfgstore {

    /**
     * A read-only view of one revision; see Client::view(). Its methods work like the client's. If a permission
     * of this process is revoked, they throw AccessDeniedException.
     */
    final class View implements ExtendedReaderInterface
    {
        private function __construct() {}

        public function get(string $key, #[\SensitiveParameter] mixed $default = null): mixed {}

        /** @return ($default is null ? int|null : int) */
        public function getInt(string $key, #[\SensitiveParameter] ?int $default = null): ?int {}

        /** @return ($default is null ? float|null : float) */
        public function getFloat(string $key, #[\SensitiveParameter] ?float $default = null): ?float {}

        /** @return ($default is null ? bool|null : bool) */
        public function getBool(string $key, #[\SensitiveParameter] ?bool $default = null): ?bool {}

        /** @return ($default is null ? string|null : string) */
        public function getString(string $key, #[\SensitiveParameter] ?string $default = null): ?string {}

        /** @return ($default is null ? array|null : array) */
        public function getArray(string $key, #[\SensitiveParameter] ?array $default = null): ?array {}

        public function has(string $key): bool {}

        public function all(string $prefix = ''): array {}

        public function tree(string $prefix = ''): array {}

        /**
         * Nests the keys `$name`, `$name/*` and `$name.*` by slashes and dots, for Laravel's config(). Returns `[]` if there
         * are none, or if a key has more than 64 parts.
         *
         * `values` has the values of the keys without children, and `keys` their names at the same places. An array in
         * `keys` also has `/own`, the name of a key with children, and `/unmerged`, whose indexes are the children that
         * lead to such a key or to a sealed value.
         *
         * @return array{}|array{values: mixed, keys: array<mixed>|string}
         *
         * @internal For the Composer package.
         */
        public function section(string $name): array {}

        /**
         * Returns up to 128 keys of the first layer that begin with $prefix and do not sort before $from.
         *
         * @return list<string>
         *
         * @internal For the Composer package.
         */
        public function keys(string $prefix, string $from): array {}

        public function entry(string $key): Entry {}

        public function getBytes(string $key, #[\SensitiveParameter] ?string $default = null): ?string {}

        public function revision(): int {}

        /** See Client::cacheKey(). In a canary release, a view is in the same group as the request that created it. */
        public function cacheKey(): string {}

        public function flag(string $name, #[\SensitiveParameter] mixed $default = false, mixed $context = null): mixed {}

        public function flagDetails(string $name, #[\SensitiveParameter] mixed $default = false, mixed $context = null): FlagDetails {}
    }

    /**
     * A lock, held until release() is called, or its request, job or process ends. Destroying the object releases
     * nothing. The lock of a latch, a barrier or a Job also ends with the last of its objects.
     *
     * A forked child does not hold its parent's lock and cannot release it.
     */
    final class Lock implements LockInterface
    {
        /**
         * Fencing token, greater than that of every earlier holder. Pass it to the protected resource, which should
         * reject smaller tokens.
         */
        public readonly int $token;
        /** The full key that exists while the lock is held. */
        public readonly string $key;

        private function __construct() {}

        /**
         * Returns whether the lock is still held. It turns false before the lock's lease can expire, and stays false.
         *
         * After a restart of the agent or a long pause between calls, it waits for at most the client's timeout.
         */
        public function isHeld(): bool {}

        /**
         * Releases the lock and waits for the release to complete. Further calls do nothing.
         *
         * @throws Exception\LockLostException  The lock was or may have been lost, so another client may have used the
         *                                      protected resource.
         */
        public function release(): void {}

        /**
         * Turns a read lock into a write lock, once the other readers have left. It goes ahead of waiting writers, and
         * keeps its token. A write lock stays as it is.
         *
         * To avoid a deadlock, it fails immediately if another reader is also upgrading, or is queued behind a writer.
         *
         * @throws Exception\LockBusyException         Other readers remain after $wait seconds, or one of them waits
         *                                             for this holder. The read lock is still held.
         * @throws Exception\InvalidArgumentException  The lock is not from readLock() or writeLock().
         * @throws Exception\LockLostException         The lock is no longer held.
         */
        public function upgrade(float $wait = 0.0): void {}

        /**
         * Turns a write lock into a read lock, without letting another writer in between.
         *
         * @throws Exception\ExceptionInterface  See upgrade().
         */
        public function downgrade(): void {}
    }

    /**
     * Conditions and writes that are applied atomically. By default a transaction may have 128 conditions, 128 writes
     * and a size of 1.5 MiB (the members' --max-txn-ops and --max-request-bytes). Each key may be written only once.
     * As in Client::put(), a name may be a field, and several fields of one document may be written.
     */
    final class Transaction implements TransactionInterface
    {
        private function __construct() {}

        /** Requires that the key was last changed at this revision. */
        public function ifRevision(string $key, int $revision): static {}

        /** Requires that the key exists. */
        public function ifExists(string $key): static {}

        /** Requires that the key does not exist. */
        public function ifAbsent(string $key): static {}

        /**
         * Requires that the lock is still held. The store checks this; if it fails, commit() throws a
         * LockLostException.
         */
        public function ifHeld(LockInterface $lock): static {}

        /**
         * Writes a value; see Client::put().
         *
         * @throws Exception\EncodingException  The value cannot be encoded as JSON.
         */
        public function put(string $key, #[\SensitiveParameter] mixed $value, ?float $ttl = null): static {}

        /** Writes raw bytes without encoding them. The name must not be a field. */
        public function putBytes(string $key, #[\SensitiveParameter] string $bytes, ?float $ttl = null): static {}

        /** Deletes a key, if it exists. */
        public function delete(string $key): static {}

        /**
         * Sets the comment for the history, replacing any earlier one. See Client::put().
         *
         * @throws Exception\InvalidArgumentException  The text is longer than 1,024 bytes, or not one line of UTF-8.
         */
        public function comment(string $text): static {}

        /**
         * Commits the transaction. It can be committed only once.
         *
         * @return int The revision of its writes.
         *
         * @throws Exception\ConflictException   A condition does not hold: nothing was written.
         * @throws Exception\LockLostException   The lock of ifHeld() or of the caller is lost: nothing was written.
         * @throws Exception\ExceptionInterface  See Client::put().
         */
        public function commit(): int {}

        /**
         * Proposes the writes as a change set instead of committing them. The conditions are checked now. Publishing
         * fails if one of the written keys has changed in the meantime. TransactionInterface and the fake do not have
         * this method.
         *
         * @param string $description At most 4,096 bytes. It replaces the text of comment().
         *
         * @return int The id for Client::changeSet().
         *
         * @throws Exception\InvalidArgumentException  Nothing would change, the description is empty, or the transaction
         *                                             has a `ttl`, ifHeld() or ifExists().
         * @throws Exception\ConflictException         A condition does not hold: nothing was proposed.
         * @throws Exception\ExhaustedException        Too many change sets are open.
         * @throws Exception\UnsupportedException      The server is etcd.
         * @throws Exception\ExceptionInterface        See Client::put().
         */
        public function propose(string $description): int {}
    }

    /**
     * The values of one name: `foreach ($client->watchValue('database.host') as $host)`. See Client::watchValue().
     *
     * Each loop continues where the previous one stopped. Signal handlers run while it waits, even without
     * pcntl_async_signals(true). A forked child may continue to use it.
     */
    final class ValueWatch implements ValueWatchInterface
    {
        private mixed $default;

        private function __construct() {}

        /**
         * Returns whether there is a value that this watch has not reported yet. The first call reports the present one.
         * While there is none, it runs pending signal handlers.
         *
         * @param float $timeout Seconds to wait for a change. INF waits forever.
         *
         * @throws Exception\ExceptionInterface  The store is out of reach, and the watch has no value yet.
         */
        public function poll(float $timeout = 0.0): bool {}

        /**
         * Returns the value that poll() has just reported, or else the present one.
         *
         * @throws Exception\ExceptionInterface  See Client::get().
         */
        public function value(): mixed {}

        /** Ends the running loop and all later ones. A signal handler may call it. */
        public function close(): void {}

        /**
         * Returns a stream for stream_select(), Revolt, ReactPHP or Swoole. When it is readable, call poll(). That is so
         * for the first value, about once a second without a change, and for good after close(). The stream carries no
         * data. After a fork, the child must call this method again.
         *
         * @return resource
         *
         * @throws Exception\UnavailableException  No file descriptor is available.
         */
        public function stream() {}

        public function rewind(): void {}

        public function next(): void {}

        public function valid(): bool {}

        public function current(): mixed {}

        /** Returns the revision at which the current value was read. */
        public function key(): ?int {}
    }

    /**
     * An iterator over changes: `foreach ($client->watch('app/') as $revision => $change)`.
     *
     * Each loop continues where the previous one stopped. It stops waiting after the watch's timeout, but goes on for as
     * long as changes are queued. With pcntl_async_signals(true), signal handlers run while it waits.
     */
    final class Watch implements WatchInterface
    {
        private function __construct() {}

        public function rewind(): void {}

        public function next(): void {}

        public function valid(): bool {}

        public function current(): ?Change {}

        /** Returns the revision of the current change. */
        public function key(): ?int {}

        /**
         * Returns the `fromRevision` with which another watch can resume this one. No change is skipped. Only changes
         * of that revision itself can be repeated.
         */
        public function position(): int {}
    }

    /**
     * A source of changes for event loops.
     */
    final class Subscription implements SubscriptionInterface
    {
        private function __construct() {}

        /**
         * Returns the next change, or null on timeout.
         *
         * @param float $timeout Seconds to wait. With 0.0, only a change that has already arrived is returned.
         *
         * @throws Exception\ExceptionInterface  The same errors as iterating over Client::watch().
         */
        public function next(float $timeout = 0.0): ?Change {}

        /**
         * Returns a stream for stream_select(), Revolt, ReactPHP or Swoole. When it becomes readable, call next() until
         * that returns null. The stream carries no data. After a fork, the child must call this method again.
         *
         * @return resource
         *
         * @throws Exception\UnavailableException  No file descriptor is available.
         */
        public function stream() {}

        /** See Watch::position(). */
        public function position(): int {}
    }

    /** A candidate in a leader election. It ends with its objects, or its request, job or process. */
    final class LeaderLatch implements LeaderLatchInterface
    {
        private function __construct() {}

        /**
         * Returns the leader's lock once this candidate leads. After $wait seconds it returns null, and the candidate
         * keeps its position. The lock fences writes as that of Client::lock() does. Releasing it closes the latch.
         *
         * @throws Exception\LockLostException  This candidate is no longer in the election.
         */
        public function awaitLeadership(float $wait = 0.0): ?Lock {}

        /** Leaves the election, and gives up the leadership. See Lock::release(). */
        public function close(): void {}
    }

    /** A party that has entered a barrier. */
    final class DoubleBarrier implements DoubleBarrierInterface
    {
        /** If this lock is lost before leave(), the others do not wait for this party. */
        public readonly Lock $lock;

        private function __construct() {}

        /**
         * Waits until all parties have finished, and releases the lock.
         *
         * The call fails if the store is full. A party that then exits counts as having left.
         *
         * @throws Exception\TimeoutException   Other parties have not finished. The call can be repeated.
         * @throws Exception\LockLostException  The others may not have waited for this party.
         */
        public function leave(float $wait = 60.0): void {}
    }

    /** One attempt at a job. If its lock is lost before complete(), the job returns to the front of its queue. */
    final class Job implements JobInterface
    {
        /** The id that Client::putJob() returned. */
        public readonly string $id;
        /** How often the job has been taken, including this time. */
        public readonly int $attempts;
        /** The lock on this job. Its token is greater than that of every earlier attempt. */
        public readonly Lock $lock;

        private function __construct() {}

        /** Returns the payload. Like Client::get(), it throws if a secret cannot be decrypted. */
        public function value(): mixed {}

        /**
         * Removes the job from its queue and releases the lock. The call can be repeated after a timeout or an outage.
         *
         * @throws Exception\LockLostException  This worker no longer holds the job.
         */
        public function complete(): void {}

        /** Returns the job to its queue, unless it is completed. See Lock::release(). */
        public function release(): void {}
    }

    /** One worker in a group that shards work. Destroying this object gives up its parts, so keep it in a variable. */
    final class Share implements ShareInterface
    {
        private function __construct() {}

        /**
         * Rebalances the parts (shards), and returns those that this worker should process now. It returns as soon as
         * they or standbyParts() differ from the previous call, or else after $wait seconds.
         *
         * A part that must move to another worker is first left out of the result. It stays locked until the next call,
         * or until you release its lock. After any exception but LockLostException, the previous result is still valid.
         *
         * A new worker's first results can be empty, because moving a part takes two calls by the old owner and two by
         * the new one. A call can exceed $wait while it competes with other workers' writes. After five conflicts it stops
         * claiming parts, but still completes its handovers. A waiting call throws LockLostException before another
         * worker can get one of its parts. Only one call may run at a time on one Share.
         *
         * Releasing a part's lock gives the part up, and a later call may return it with a new token. Destroying that
         * lock has no effect, and keeping it does not keep the worker alive. A Share created before beginRequest() keeps
         * its parts after endRequest(), even if this method was called in between.
         *
         * @return array<int, Lock> The lock of each part, by the part's number from 0, in ascending order.
         *
         * @throws Exception\LockLostException  The worker has left the group. Stop all work, and call Client::share() again.
         */
        public function rebalance(float $wait = 0.0): array {}

        /**
         * Returns the parts for which this worker was a standby when rebalance() last returned.
         *
         * @return list<int>
         *
         * @throws Exception\LockLostException  The worker has left the group.
         */
        public function standbyParts(): array {}

        /** Gives up all parts at once, and leaves the group. See Lock::release(). */
        public function close(): void {}
    }

    /**
     * Yields the list of a service's instances: first the current list, and then each new one. The key is the revision.
     * A second loop continues where the first ended. It reconnects and fails like a Watch.
     *
     * @phpstan-import-type Instance from Services
     *
     * @implements \Iterator<int, list<Instance>>
     */
    final class ServiceWatch implements \Iterator
    {
        private function __construct() {}

        public function rewind(): void {}

        public function next(): void {}

        public function valid(): bool {}

        /** @return list<Instance>|null */
        public function current(): ?array {}

        public function key(): ?int {}
    }

    /**
     * Registers the instances of this host, and looks up those of all hosts. The client's prefix, layers and keyring do
     * not apply. See docs/code/discovery.md.
     *
     * @phpstan-type Instance array{
     *     service: string, id: string, host: string, address: string, port: int, status: 'passing'|'warning'|'critical',
     *     tags: list<string>, meta: array<string>, weights: array{passing: int, warning: int},
     *     checks: list<array{id: string, name?: string, kind: string, status: string, notes?: string, output?: string}>,
     *     host_address: string, has_own_address: bool, datacenter?: string
     * }
     */
    final class Services implements ServicesInterface
    {
        private function __construct() {}

        /**
         * Returns the healthy instances that have all the tags. Like get(), it reads shared memory at the request's
         * revision, and works while no server responds. A result is decoded once, and kept until it changes.
         *
         * @param list<string> $tags
         * @param bool         $all        Includes critical instances.
         * @param string       $datacenter Asks the agent for that data centre. Its instances have `datacenter`.
         * @param bool         $fallback   Asks the agent for the other data centres if the first has no instance.
         *
         * @return list<Instance>
         *
         * @throws Exception\AccessDeniedException  The process may not read all keys of the service.
         * @throws Exception\KeyNotFoundException   The agent does not know the data centre.
         */
        public function find(string $name, array $tags = [], bool $all = false, string $datacenter = '', bool $fallback = false): array {}

        /**
         * Returns one of the instances of find(), chosen at random by weight, or null if none is healthy.
         *
         * @param list<string> $tags
         *
         * @return Instance|null
         */
        public function pick(string $name, array $tags = [], string $datacenter = '', bool $fallback = false): ?array {}

        /**
         * Adds an instance to this host, or replaces the one with the same id, and returns the id. The instance outlives
         * this process, so give it a check. Later reads include the change, unless it is pending().
         *
         * @param list<string>                             $tags
         * @param array<mixed>|null                        $check   Such as `['ttl' => 10]`, `['http' => '/health']` or
         *                                                          `['tcp' => true]`, or a list of checks.
         * @param string                                   $id      Unique on this host. The default is the name.
         * @param string                                   $address The default is the address of this host.
         * @param array<string, string>|null               $meta
         * @param array{passing?: int, warning?: int}|null $weights Its weight for pick() in each state. The default is 1.
         *
         * @throws Exception\InvalidArgumentException  A field is not valid, or the check runs a command.
         */
        public function register(
            string $name,
            int $port = 0,
            array $tags = [],
            #[\SensitiveParameter] ?array $check = null,
            string $id = '',
            string $address = '',
            ?array $meta = null,
            ?array $weights = null,
        ): string {}

        /**
         * Removes an instance of this host.
         *
         * @throws Exception\KeyNotFoundException  This host has no such instance.
         */
        public function deregister(string $id): void {}

        /**
         * Sets the status of an instance's TTL checks, and resets their timers.
         *
         * @param string $status  `passing`, `warning` or `critical`.
         * @param string $note    Stays on this host, as the check's output in local().
         * @param string $checkId Selects one of several TTL checks.
         *
         * @throws Exception\KeyNotFoundException  This host has no such instance.
         */
        public function heartbeat(string $id, string $status = 'passing', string $note = '', string $checkId = ''): void {}

        /**
         * Puts an instance into maintenance mode with a reason. Pass null to return it to service.
         *
         * @throws Exception\KeyNotFoundException  This host has no such instance.
         */
        public function maintain(string $id, ?string $reason): void {}

        /**
         * Returns null if the last change made through this object had reached the store when its call returned, and
         * otherwise the reason. The agent queues such a change, and writes it as soon as it can.
         */
        public function pending(): ?string {}

        /**
         * Asks the agent for this host's instances, including the last output of each check.
         *
         * @return list<Instance>
         */
        public function local(): array {}

        /**
         * Watches the result of find() in this data centre.
         *
         * @param list<string> $tags
         * @param float|null   $timeout The duration of each loop in seconds. Null means no limit.
         */
        public function watch(string $name, array $tags = [], bool $all = false, ?float $timeout = null): ServiceWatch {}
    }

    /**
     * A client of the configuration store.
     *
     * The mirror is this host's copy of the keys in shared memory, and the agent is the process that updates it. Members
     * are the cluster's servers. Each write creates a new revision, or version, of the store.
     *
     * Reads come from this host's shared memory, without network access, locking or copying. Under a web server, a
     * request stays at the revision of its first read. In a script, each read sees the newest revision.
     * `cfgstore.consistency` overrides this. A request always sees its own writes: after put(), delete(), commit() and
     * refresh(), all its reads move to a revision that includes them. Clients with the same endpoints share one view.
     *
     * Writes, locks and watches use the host agent's unix socket. With default settings, the first call starts the
     * store. With pcntl_async_signals(true), signal handlers run while a call waits, and abort the call if they throw.
     *
     * `$client['key']` reads a key, `isset()` tests it (false for null, as with arrays), assignment writes it, and
     * `unset()` deletes it. Stored values cannot be changed in place: `$client['a']['b'] = 1` throws an Error.
     *
     * While the store is down or restarting, reads return the last known values. An interrupted write reports whether
     * it may have been applied. Watches resume automatically without a gap. Locks are lost if their agent crashes. A
     * forked child may use its parent's objects: it reads the same memory and opens its own connections. Locks stay
     * with the parent.
     *
     * Keys are byte strings of 1 to 65,536 bytes, including the prefix. They need not be UTF-8.
     *
     * get(), the typed getters, has() and `[]` treat a dotted name as a path if no key has that name:
     * `database.replicas.0` is item 0 of the list `replicas` in the value of `database`. The name is split at each of
     * its last 16 dots, and the longest existing key is used. In a path, `\.` is a literal dot and `\\` a backslash.
     *
     * Values are stored as JSON. Arrays, strings, integers, floats, booleans and null are returned unchanged, and
     * objects are returned as arrays. Stored bytes that are not JSON are returned as a string.
     *
     * `request` consistency is the default for php-fpm, CGI, Apache, LiteSpeed, FrankenPHP and the built-in web server.
     * A script that php-cgi runs without an HTTP request gets `latest`.
     *
     * A read costs the same for an array of any size and for a missing key. Typed reads, paths and layers are resolved
     * once for each revision. The first read of a request checks for changes without a system call, and unchanged
     * documents stay cached when others change. Secrets are decrypted before layers are merged.
     *
     * If a single host's store stops, the next write restarts it, as does a read after three seconds without a heartbeat.
     * Readers notice a replaced mirror within one second. If a restarted agent serves a seed file or an older copy from
     * disk, a process that has read newer data keeps it until the agent reaches a member.
     */
    final class Client implements ExtendedClientInterface, ValueWatchFactoryInterface, LockRunnerInterface
    {
        /**
         * Creates a client. It connects on first use.
         *
         * @param string|null                $prefix    Prepended to every key, for example `/shop/prod/`. Like a layer, it must
         *                                              not end in a letter or digit. Default: `cfgstore.prefix`.
         * @param string|array<string>|null  $endpoints `unix:///path` of an agent, or `http[s]://host:port` of cfgstore or
         *                                              etcd members, for which an agent is started on this host.
         *                                              Default: `cfgstore.endpoints`, or this host's embedded store if
         *                                              that is empty.
         * @param float|null                 $timeout   Timeout of each call in seconds. Default: `cfgstore.timeout`.
         * @param string|null                $keyring   Keyring that encrypts the values matching its patterns and decrypts
         *                                              secrets: an absolute path, `env:NAME`, or an empty string
         *                                              to read sealed values and variables as they are stored.
         *                                              Default: `cfgstore.keyring`, which may also name a program.
         * @param string|null $user         The user to log in as, or an empty string for no login. This and the following
         *                                  parameters default to their settings, such as `cfgstore.password_file`, and
         *                                  then to the environment. Paths must be absolute.
         * @param string|null $password     The user's password.
         * @param string|null $passwordFile A file whose first line is the password, instead of `$password`.
         * @param string|null $caFile       The CA certificates to trust instead of the system's.
         * @param string|null $certFile     The client certificate.
         * @param string|null $keyFile      The private key of the client certificate.
         * @param string|null $serverName   The name that the members' certificates must have, instead of their host names.
         * @param list<string>|null $layers 1 to 8 prefixes to use instead of `$prefix`, such as `['/shop/prod/', '/shop/base/']`.
         *                                  A read takes the first that has the value, as a key or as a field, and a watch
         *                                  covers all. Everything else, including entry(), uses the first.
         *                                  See docs/code/values.md#layers.
         * @param bool $merge               Whether to merge the layers' documents like a JSON merge patch (RFC 7396),
         *                                  instead of using only the first.
         *
         * @throws Exception\InvalidArgumentException  An endpoint is malformed, a password or a private key is missing,
         *                                             or one layer begins with another.
         * @throws Exception\AccessDeniedException     A file is outside `open_basedir`, or the keyring names a program.
         */
        public function __construct(
            ?string $prefix = null,
            array|string|null $endpoints = null,
            ?float $timeout = null,
            ?string $keyring = null,
            ?string $user = null,
            #[\SensitiveParameter] ?string $password = null,
            ?string $passwordFile = null,
            ?string $caFile = null,
            ?string $certFile = null,
            ?string $keyFile = null,
            ?string $serverName = null,
            ?array $layers = null,
            bool $merge = false,
        ) {}

        /**
         * Returns the value of a key, or the value at a path inside it.
         *
         * A variable of an environment gives what getenv() would: it is decrypted, its references are resolved, and the
         * host's overrides apply.
         *
         * @param mixed $default Returned if the key or path does not exist; may be null. If omitted, a missing key
         *                       throws.
         *
         * @throws Exception\KeyNotFoundException      The key does not exist and there is no default.
         * @throws Exception\InvalidArgumentException  The key is empty.
         * @throws Exception\NotSyncedException        This host has no copy of the configuration yet.
         * @throws Exception\UnavailableException      The store could not be reached or started, or the mirror is stale
         *                                             (see `cfgstore.stale_after`) and `cfgstore.on_stale` is `throw`.
         * @throws Exception\AccessDeniedException     This process may not read the mirror.
         * @throws Exception\CorruptException          The mirror is damaged.
         * @throws Exception\TimeoutException          The mirror did not show this request's own write in time, or
         *                                             cannot be updated. Thrown once; later reads use the mirror as
         *                                             it is.
         * @throws Exception\SealedException           The value is a secret that cannot be decrypted. Other keys stay
         *                                             readable.
         */
        public function get(string $key, #[\SensitiveParameter] mixed $default = null): mixed {}

        /**
         * Returns the int at a key or path. Other types are not converted.
         *
         * @throws Exception\TypeException             The value has a different type. The message names the key, the
         *                                             path and both types, but never the value.
         * @throws Exception\KeyNotFoundException      There is no such key or path and no default.
         * @throws Exception\ExceptionInterface        See get().
         *
         * @return ($default is null ? int|null : int) With the default null, a stored null is returned too.
         */
        public function getInt(string $key, #[\SensitiveParameter] ?int $default = null): ?int {}

        /**
         * Returns the float at a key or path. An int is converted, as under strict types; other types are not.
         *
         * @throws Exception\TypeException             The value has a different type. The message names the key, the
         *                                             path and both types, but never the value.
         * @throws Exception\KeyNotFoundException      There is no such key or path and no default.
         * @throws Exception\ExceptionInterface        See get().
         *
         * @return ($default is null ? float|null : float) With the default null, a stored null is returned too.
         */
        public function getFloat(string $key, #[\SensitiveParameter] ?float $default = null): ?float {}

        /**
         * Returns the bool at a key or path. Other types are not converted.
         *
         * @throws Exception\TypeException             The value has a different type. The message names the key, the
         *                                             path and both types, but never the value.
         * @throws Exception\KeyNotFoundException      There is no such key or path and no default.
         * @throws Exception\ExceptionInterface        See get().
         *
         * @return ($default is null ? bool|null : bool) With the default null, a stored null is returned too.
         */
        public function getBool(string $key, #[\SensitiveParameter] ?bool $default = null): ?bool {}

        /**
         * Returns the string at a key or path. Other types are not converted.
         *
         * @throws Exception\TypeException             The value has a different type. The message names the key, the
         *                                             path and both types, but never the value.
         * @throws Exception\KeyNotFoundException      There is no such key or path and no default.
         * @throws Exception\ExceptionInterface        See get().
         *
         * @return ($default is null ? string|null : string) With the default null, a stored null is returned too.
         */
        public function getString(string $key, #[\SensitiveParameter] ?string $default = null): ?string {}

        /**
         * Returns the array at a key or path.
         *
         * @throws Exception\TypeException             The value has a different type. The message names the key, the
         *                                             path and both types, but never the value.
         * @throws Exception\KeyNotFoundException      There is no such key or path and no default.
         * @throws Exception\ExceptionInterface        See get().
         *
         * @return ($default is null ? array|null : array) With the default null, a stored null is returned too.
         */
        public function getArray(string $key, #[\SensitiveParameter] ?array $default = null): ?array {}

        /**
         * Returns whether a key or path exists, even if its value is null. Like get(), it throws for a secret
         * that cannot be decrypted.
         *
         * @throws Exception\ExceptionInterface  See get(). A missing key is not an error.
         */
        public function has(string $key): bool {}

        /**
         * Returns all keys that begin with $prefix and their values, in byte order of the keys.
         *
         * The call fails if any secret cannot be decrypted, because omitting the key would suggest that it is
         * absent.
         *
         * @return array<string, mixed> Keys without the client's own prefix. Numeric keys are integers, as in any array.
         *
         * @throws Exception\ExceptionInterface  See get(). A missing key is not an error.
         */
        public function all(string $prefix = ''): array {}

        /**
         * Returns the keys that begin with $prefix as one nested array. The rest of each key is split at its slashes,
         * so `tree('mail/')` returns the key `mail/smtp/host` as `['smtp' => ['host' => …]]`. Empty parts are skipped.
         *
         * A document merges with the folder of its name, and a scalar that is also a folder goes under the name `''`.
         * Names that are all integers come in numeric order.
         *
         * @return array<mixed>
         *
         * @throws Exception\TooLargeException   A key has more than 64 parts.
         * @throws Exception\ExceptionInterface  See all().
         */
        public function tree(string $prefix = ''): array {}

        /**
         * Returns a read-only view of the revision that reads see now. It never changes, not even after your own
         * writes and locks, so each Fiber or coroutine can have its own. It keeps that copy of the mirror in memory.
         *
         * @throws Exception\ExceptionInterface  See revision().
         */
        public function view(): View {}

        /**
         * Returns a key of the first layer with its value and revisions. A field has the revisions of its document. The
         * mirror does not contain the author, time or comment; use `history($key, limit: 1)` for those.
         *
         * @throws Exception\ExceptionInterface  See get().
         */
        public function entry(string $key): Entry {}

        /**
         * Like get(), but returns the bytes of a key without decoding them, or the JSON of a field. A variable has its
         * stored form. A sealed value is decrypted if the client has a keyring, and has its stored form otherwise.
         *
         * @throws Exception\ExceptionInterface  See get().
         */
        public function getBytes(string $key, #[\SensitiveParameter] ?string $default = null): ?string {}

        /**
         * Returns a client whose prefix is this client's prefix followed by $prefix. Everything else is shared. With
         * layers, $prefix is appended to each.
         *
         * @param string $prefix For example `payment/`.
         *
         * @throws Exception\InvalidArgumentException $prefix ends in a letter or digit, or is the address of a server.
         */
        public function withPrefix(string $prefix): Client {}

        /**
         * Writes a value, as JSON. Returns once a majority of the members has it on disk.
         *
         * A name such as "database.host" changes that field of the document "database", if no key has that name.
         *
         * With $ttl, the key lives at least that long from the start of the call. Such a write takes two round trips, and
         * a third if it replaces an earlier TTL.
         *
         * @param mixed    $value      An array, scalar, null or object, at most 512 levels deep. Objects are encoded
         *                             with jsonSerialize() if they are JsonSerializable, otherwise by their public
         *                             properties.
         * @param int|null $ifRevision Write only if the key or the field's document was last changed at this revision.
         *                             0 means that the key or the field must not exist.
         * @param string   $comment    Comment for the history: one line of UTF-8, at most 1,024 bytes. etcd ignores it.
         * @param float|null $ttl      Seconds after which the store deletes the key, even if this process has ended:
         *                             positive, rounded up to at least 2, and at most ten years. Without it, the key
         *                             no longer expires. See docs/code/values.md#expiring-keys-ttl.
         *
         * @return int The revision of the write.
         *
         * @throws Exception\EncodingException          The value cannot be encoded as JSON. The message names the path.
         * @throws Exception\ConflictException          The key is not at $ifRevision.
         * @throws Exception\LockLostException          The caller has lost a lock: nothing was written. See lock().
         * @throws Exception\SchemaException            The value violates a schema that is bound to the key.
         * @throws Exception\ProtectedException         The key is protected, or frozen by a canary release.
         * @throws Exception\SealedException            The keyring cannot be read, or plaintext would replace an
         *                                              encrypted value.
         * @throws Exception\TooLargeException          The key with its prefix exceeds 65,536 bytes, or the request
         *                                              (key and value) exceeds the members' --max-request-bytes
         *                                              (default 1.5 MiB).
         * @throws Exception\InvalidArgumentException   The key is empty, or $ttl is out of range. Or the name is a field
         *                                              that its document lacks (use set()), or a field with a $ttl.
         * @throws Exception\UnavailableException       No server could be reached or started. For this and the
         *                                              following exceptions, mayHaveHappened() reports whether the
         *                                              write may have been applied.
         * @throws Exception\TimeoutException           No response arrived in time.
         * @throws Exception\AccessDeniedException      This process may not use the socket.
         * @throws Exception\ExhaustedException         The store's quota (2 GiB, history included) or the disk is full.
         */
        public function put(string $key, #[\SensitiveParameter] mixed $value, ?int $ifRevision = null, string $comment = '', ?float $ttl = null): int {}

        /**
         * Writes raw bytes without encoding them. The name must not be a field.
         *
         * @return int The revision of the write.
         *
         * @throws Exception\ExceptionInterface  See put().
         */
        public function putBytes(string $key, #[\SensitiveParameter] string $bytes, ?int $ifRevision = null, string $comment = '', ?float $ttl = null): int {}

        /**
         * Deletes a key or a field. A missing one is not an error, unless $ifRevision requires it to exist. A field that
         * the client inherits from a later layer throws InvalidArgumentException.
         *
         * @param int|null $ifRevision See put().
         * @param string   $comment    See put().
         *
         * @return int A revision at which the key does not exist.
         *
         * @throws Exception\ExceptionInterface  See put().
         */
        public function delete(string $key, ?int $ifRevision = null, string $comment = ''): int {}

        /**
         * Writes a value at a path, such as `database.port`, and leaves every other byte of the document alone.
         *
         * The name is resolved as in get(). Missing parent objects are created, and an empty list counts as an
         * object. Using the index after a list's last item appends. A name that is a key, or has no dot, replaces the whole
         * value. The write is atomic, even with concurrent writers, and an expiring key keeps its TTL. With layers, an
         * inherited field gets an override in the first layer, which needs $merge.
         *
         * @param int|null $ifRevision See put().
         *
         * @return int The revision of the write.
         *
         * @throws Exception\KeyNotFoundException      No key matches the start of the path.
         * @throws Exception\InvalidArgumentException  The path has an empty part, or goes through a scalar, past the end
         *                                             of a list or into a missing list, or the key's value is not JSON.
         * @throws Exception\ExceptionInterface        See put() and get().
         */
        public function set(string $path, #[\SensitiveParameter] mixed $value, ?int $ifRevision = null, string $comment = ''): int {}

        /**
         * Removes the field or list item at a path. If the name is a key, the key is deleted. See set().
         *
         * @throws Exception\KeyNotFoundException  There is nothing at the path.
         * @throws Exception\ExceptionInterface    See set().
         */
        public function remove(string $path, ?int $ifRevision = null, string $comment = ''): int {}

        /**
         * Sets a key to expire $ttl seconds from now, and keeps its value. This is a write, so it changes the key's revision.
         *
         * @throws Exception\KeyNotFoundException  The key does not exist, and there is no $ifRevision.
         * @throws Exception\ExceptionInterface    See put().
         */
        public function expire(string $key, float $ttl, ?int $ifRevision = null): int {}

        /**
         * Adds to an integer with one call, if $ifKey is at $ifRevision, and returns the sum. The key keeps its ttl. With
         * $ttl, a missing key is created. After null, nothing was written, and the caller must read and write the key.
         *
         * @throws Exception\ExceptionInterface  See put().
         *
         * @internal For the Composer package.
         */
        public function tryIncrement(string $key, int $amount, string $ifKey, int $ifRevision, ?float $ttl = null): ?int {}

        /**
         * Returns a key's remaining TTL in seconds, or null if it does not expire. Queries the store.
         *
         * @throws Exception\KeyNotFoundException  The key does not exist.
         * @throws Exception\ExceptionInterface    The store did not answer.
         */
        public function ttl(string $key): ?float {}

        /**
         * Binds a JSON Schema to keys. The store then rejects values that violate it, from every client.
         * Replaces any schema bound to the same pattern.
         *
         * @param string $pattern A key, or a prefix followed by "*", under the client's prefix. "db*" binds the key
         *                        "db" and the folder "db/".
         * @param array  $schema  The schema. Write an empty object as `(object) []`, because `[]` is a list.
         *
         * @return list<string> A warning for each annotation that looks like a check, such as "format".
         *
         * @throws Exception\SchemaException           Existing values violate it, and nothing was bound; violations() names them.
         * @throws Exception\InvalidArgumentException  The schema is invalid or too expensive to evaluate, or has a
         *                                             keyword that checks nothing. The message names the location.
         * @throws Exception\ExceptionInterface        See put().
         */
        public function bindSchema(string $pattern, array $schema): array {}

        /**
         * Requires encrypted values for the keys of a pattern, instead of a schema. This prevents a client without a
         * keyring from storing plaintext there.
         *
         * @param string $pattern  See bindSchema().
         *
         * @throws Exception\SchemaException       Existing values are not encrypted, and nothing was bound; violations() names them.
         * @throws Exception\ExceptionInterface    See bindSchema().
         */
        public function bindSealed(string $pattern): void {}

        /**
         * Removes the binding that bindSchema() or bindSealed() created for a pattern.
         *
         * @throws Exception\KeyNotFoundException  The pattern has no binding.
         * @throws Exception\ExceptionInterface    See put().
         */
        public function unbindSchema(string $pattern): void {}

        /**
         * Returns the schemas bound under the client's prefix, sorted by pattern. Schemas of wider patterns also apply,
         * but are not listed.
         *
         * @return list<Schema>
         *
         * @throws Exception\UnsupportedException  The server is etcd.
         * @throws Exception\UnavailableException  No server could be reached or started.
         * @throws Exception\TimeoutException      No response arrived in time.
         */
        public function schemas(): array {}

        /**
         * Validates the existing values against a schema, without binding it.
         *
         * @return list<array{key: string, path: string, message: string}> See SchemaException::violations(). Empty if
         *     the schema can be bound.
         *
         * @throws Exception\InvalidArgumentException  The schema is invalid or too expensive to evaluate, or has a
         *                                             keyword that checks nothing. The message names the location.
         * @throws Exception\EncodingException         The schema cannot be encoded as JSON.
         * @throws Exception\ExceptionInterface        See schemas().
         */
        public function checkSchema(string $pattern, array $schema): array {}

        /**
         * Validates a value against the schemas of a key, or of a field's document, without writing it.
         *
         * @return list<array{key: string, path: string, message: string}> The first 100 violations; see
         *     SchemaException::violations(). Empty if the value is valid.
         *
         * @throws Exception\InvalidArgumentException  The key is empty.
         * @throws Exception\EncodingException         The value cannot be encoded as JSON.
         * @throws Exception\ExceptionInterface        See schemas().
         */
        public function checkValue(string $key, #[\SensitiveParameter] mixed $value): array {}

        /**
         * Returns the retained changes of a key or a field, newest first. By default the store retains the last 100
         * changes per key, within 32 MiB for all keys; see docs/changes/history.md. This call queries the store. etcd has
         * no such history.
         *
         * A field such as "database.host" has a history like a key: its entries have that name and the field's values.
         * Deleted keys and documents count too. If both a key and a field of one name have a history, this method,
         * rollback(), diff() and blame() throw InvalidArgumentException; name the document, or pass the key as a prefix.
         *
         * `history('', prefix: true)` returns the change log of all keys. A change must match all the given filters.
         *
         * @param string     $key      The key or field, which may have been deleted.
         * @param int        $limit    Maximum number of changes, or 0 for all.
         * @param bool       $prefix   Whether $key is a prefix. A prefix may be empty.
         * @param float|null $fromTime Earliest Unix time in seconds, inclusive (see HistoryEntry::$time), or null.
         * @param float|null $toTime   Latest Unix time in seconds, inclusive, or null.
         * @param string     $author   Name of a user or of an unauthenticated client. Empty matches every author.
         *
         * @return list<HistoryEntry> Empty if the key never existed or no change of it is retained.
         *
         * @throws Exception\UnsupportedException       The server is etcd.
         * @throws Exception\InvalidArgumentException   The key is empty, the limit negative, or a time not finite.
         * @throws Exception\UnavailableException       No server could be reached or started.
         * @throws Exception\TimeoutException           No response arrived in time.
         */
        public function history(string $key, int $limit = 0, bool $prefix = false, ?float $fromTime = null, ?float $toTime = null, string $author = ''): array {}

        /**
         * Restores a key to its state at a revision, as a new change. A key that did not exist then is deleted. Nothing
         * is written if the key is already in that state. Later reads of this request see the result.
         *
         * For a field, only that field is restored or removed, atomically, and later changes of other fields stay. The
         * schema, keyring and permissions of its document apply. A deleted document is created with only that field.
         *
         * @param int    $revision Any revision of the store, not only one that changed the key.
         * @param string $comment  See put().
         * @param bool   $prefix   Whether $key is a prefix, which may be empty. All its keys are restored in one
         *                         revision, and keys created after $revision are deleted. A prefix that ends in a
         *                         letter or digit means that key and the folder below it.
         *
         * @return int The new revision, or the current one if nothing changed.
         *
         * @throws Exception\CompactedException    That state is no longer retained. The message names the oldest
         *                                         available revision.
         * @throws Exception\SealedException       Plaintext would replace an encrypted value, or the field's document
         *                                         cannot be decrypted.
         * @throws Exception\UnsupportedException  The server is etcd.
         * @throws Exception\ExceptionInterface    See put().
         */
        public function rollback(string $key, int $revision, string $comment = '', bool $prefix = false): int {}

        /**
         * Returns the changes that rollback() would make, without applying them.
         *
         * @return list<Difference> Differences from the current state to the restored state. Empty if they are equal.
         *
         * @throws Exception\SchemaException     The rollback would fail, because a restored value violates a current
         *                                       schema.
         * @throws Exception\ExceptionInterface  See rollback().
         */
        public function previewRollback(string $key, int $revision, bool $prefix = false): array {}

        /**
         * Returns the differences between two revisions. An added or deleted key is one difference; a changed document
         * is compared path by path. Formatting differences and keys attached to a lease are ignored. A field is
         * compared like a key, so its paths are relative to it.
         *
         * @param int      $from   A revision of the store, as in rollback().
         * @param int|null $to     The second revision, which may be earlier than $from, or null for the current one.
         * @param bool     $prefix Whether $key is a prefix. A prefix may be empty.
         *
         * @return list<Difference> Ordered by key, then by position in the document. Empty if nothing differs.
         *
         * @throws Exception\CompactedException        That state is no longer retained. The message names the oldest
         *                                             available revision.
         * @throws Exception\UnsupportedException      The server is etcd.
         * @throws Exception\InvalidArgumentException  The key is empty, or there is no such revision.
         * @throws Exception\UnavailableException      No server could be reached or started.
         * @throws Exception\TimeoutException          No response arrived in time.
         */
        public function diff(string $key, int $from, ?int $to = null, bool $prefix = false): array {}

        /**
         * Returns the change that last set each value in a key's document, or in a field. List items are identified by
         * their index.
         *
         * @return list<BlamedValue> One entry per leaf (any value except a non-empty array), in document order.
         *
         * @throws Exception\KeyNotFoundException      The key does not exist.
         * @throws Exception\CompactedException        No history of the key is kept.
         * @throws Exception\InvalidArgumentException  The key is empty, or its value neither JSON nor text.
         * @throws Exception\SealedException           The value is a secret that cannot be decrypted.
         * @throws Exception\UnsupportedException      The server is etcd.
         * @throws Exception\UnavailableException      No server could be reached or started.
         * @throws Exception\TimeoutException          No response arrived in time.
         */
        public function blame(string $key): array {}

        /**
         * Sets how much history is retained for the keys of a prefix, and discards any excess immediately. Without a
         * rule, the last 100 changes of each key are retained.
         *
         * @param string $prefix Key prefix, relative to the client's prefix. The rule with the longest matching prefix
         *                       applies. One that ends in a letter or digit means that key and the folder below it.
         * @param int    $count  Maximum number of changes per key. 0 disables the history.
         * @param int    $maxAge Maximum age of a change in seconds, or 0 for no limit.
         *
         * @throws Exception\InvalidArgumentException  A number is out of range.
         * @throws Exception\ExhaustedException        There are too many rules.
         * @throws Exception\UnsupportedException      The server is etcd.
         * @throws Exception\ExceptionInterface        See put().
         */
        public function setRetention(string $prefix, int $count, int $maxAge = 0): void {}

        /**
         * Removes the retention rule of a prefix. The rule of the next shorter prefix then applies.
         *
         * @throws Exception\KeyNotFoundException   The prefix has no rule.
         * @throws Exception\UnsupportedException   The server is etcd.
         * @throws Exception\ExceptionInterface     See put().
         */
        public function removeRetention(string $prefix): void {}

        /**
         * Returns the retention rules under the client's prefix, sorted by prefix.
         *
         * @return list<Retention>
         *
         * @throws Exception\UnsupportedException   The server is etcd.
         * @throws Exception\UnavailableException   No server could be reached or started.
         * @throws Exception\TimeoutException       No response arrived in time.
         */
        public function retention(): array {}

        /**
         * Returns a change set; see Transaction::propose(). Queries the members.
         *
         * @throws Exception\KeyNotFoundException   It does not exist, or the user may not read all its keys.
         * @throws Exception\UnsupportedException   The server is etcd.
         * @throws Exception\UnavailableException   No server could be reached or started.
         * @throws Exception\TimeoutException       No response arrived in time.
         */
        public function changeSet(int $id): ChangeSet {}

        /**
         * Returns the change sets of the whole store that the user may read, newest first, without their
         * `differences` and `violations`.
         *
         * @param list<ChangeSetState> $states Empty means all.
         * @param int $limit Maximum number of change sets, or 0 for all.
         *
         * @return list<ChangeSet>
         *
         * @throws Exception\ExceptionInterface  See changeSet().
         */
        public function changeSets(array $states = [], int $limit = 0): array {}

        /**
         * Protects a prefix, or replaces its rule. Every direct write under it then throws a ProtectedException.
         * It needs root.
         *
         * @param string $prefix    Key prefix, relative to the client's prefix. One that ends in a letter or digit
         *                          means that key and the folder below it.
         * @param int    $approvals From 0 to 5. With 0, a change needs a change set but no second person.
         * @param string $role      The role that the approvers must have. It is required unless $approvals is 0.
         * @param bool   $requireRelease Whether a change set must be rolled out as a canary release.
         * @param bool   $compareResponses Whether it needs a release that uses $compareResponses or $expectDifference.
         *
         * @throws Exception\InvalidArgumentException  The rule is invalid, it requires approvals while authentication
         *                                             is disabled, or the prefix has a key that expires.
         * @throws Exception\UnsupportedException      The server is etcd.
         * @throws Exception\ExceptionInterface        See put().
         */
        public function protect(
            string $prefix,
            int $approvals,
            string $role = '',
            bool $requireRelease = false,
            bool $compareResponses = false,
        ): void {}

        /**
         * Removes the protection rule of a prefix.
         *
         * @throws Exception\KeyNotFoundException  The prefix has no rule.
         * @throws Exception\ExceptionInterface    See protect().
         */
        public function unprotect(string $prefix): void {}

        /**
         * Returns the protection rules under the client's prefix, sorted by prefix. Rules for shorter prefixes apply too.
         *
         * @return list<Protection>
         *
         * @throws Exception\ExceptionInterface  See changeSet().
         */
        public function protection(): array {}

        /**
         * Creates or replaces a notification rule. The cluster delivers changes at least once and in order. A new rule
         * starts with the next change; a replaced rule keeps its position. See docs/changes/notifications.md.
         *
         * @param string $name   Up to 64 letters, digits, `-`, `_` and `.`. Names are cluster-wide and ignore the
         *                       client's prefix.
         * @param array  $target One of `['webhook' => ['url', 'secret']]`, `['slack' => ['url', 'channel']]`, `['dogstatsd' => []]` and
         *                       `['email' => ['server', 'from', 'to', 'user', 'password']]`, where `to` is a list of addresses and
         *                       the others are strings; `secret`, `channel`, `user` and `password` may be left out. `secret`,
         *                       `password` and Slack's `url` name the secret's location on each member: `env:NAME` or `file:PATH`.
         * @param string $prefix Key prefix, relative to the client's prefix.
         * @param list<ChangeType|EventType> $kinds What to report. Empty means puts and deletes. `Emergency` and
         *                       `Protection` are always reported.
         * @param bool   $values Whether to include the old and new values. Encrypted secrets are never included.
         *
         * @throws Exception\InvalidArgumentException  The rule is invalid. The message names the field and quotes no
         *                                             secret.
         * @throws Exception\EncodingException         A string of the target is not UTF-8.
         * @throws Exception\ExhaustedException        The limit of 100 rules has been reached.
         * @throws Exception\UnsupportedException      The server is etcd.
         * @throws Exception\ExceptionInterface        See put().
         */
        public function setNotification(string $name, #[\SensitiveParameter] array $target, string $prefix = '', array $kinds = [], bool $values = false): void {}

        /**
         * Removes a notification rule and its dead letters. Pending notifications are discarded.
         *
         * @throws Exception\KeyNotFoundException  No rule has this name.
         * @throws Exception\ExceptionInterface    See setNotification().
         */
        public function removeNotification(string $name): void {}

        /**
         * Returns all notification rules of the cluster and their progress, sorted by name. Queries the members.
         *
         * @return list<Notification>
         *
         * @throws Exception\UnsupportedException  The server is etcd.
         * @throws Exception\UnavailableException  No server could be reached or started.
         * @throws Exception\TimeoutException      No response arrived in time.
         */
        public function notifications(): array {}

        /**
         * Returns the undeliverable notifications, oldest first. Each rule retains its last 1,000. Queries the members.
         *
         * @param string $name Name of a rule, or empty for all rules.
         *
         * @return list<DeadLetter>
         *
         * @throws Exception\KeyNotFoundException  No rule has this name.
         * @throws Exception\ExceptionInterface    See notifications().
         */
        public function deadLetters(string $name = ''): array {}

        /**
         * Rebuilds a rule's dead letters from the history, sends them again, and removes those that are accepted. The
         * call stops after about three seconds or at the first failed delivery; call it again for the rest. A dead letter
         * that it has begun is finished, also if the call times out.
         *
         * @param list<int> $ids    Ids of the dead letters, or empty for all.
         * @param bool      $forget If true, discards the dead letters without sending them.
         *
         * @return int The number of dead letters delivered.
         *
         * @throws Exception\InvalidArgumentException  An element of $ids is not an id.
         * @throws Exception\KeyNotFoundException      No rule has this name.
         * @throws Exception\ExceptionInterface        See put(). If mayHaveHappened() is true, some may have been sent.
         */
        public function retryDeadLetters(string $name, array $ids = [], bool $forget = false): int {}

        /**
         * Calls a method of the server's JSON gateway, for administration. See docs/other/etcd.md for the encoding: bytes are
         * base64, and 64-bit numbers are strings. Neither the prefix nor the keyring applies, and reads may include a
         * write only after sync(). This is the raw protocol, so the caller's locks do not fence its writes.
         *
         * @param string $method The path below /v3/, in upper or lower case, such as 'history/listretention'.
         * @param array<string, mixed>|null $request Write an empty object as `new \stdClass()`.
         *
         * @return array<mixed> The response, or for a stream the list of its messages. Its JSON has at most 64 MiB.
         *
         * @throws Exception\UnsupportedException     The server or the agent has no such method.
         * @throws Exception\InvalidArgumentException The name or the request is invalid, or the stream never ends.
         * @throws Exception\ExceptionInterface       See put().
         */
        public function call(string $method, #[\SensitiveParameter] ?array $request = null): array {}

        /**
         * Yields what get() would return: first the present value, and then each new one.
         *
         * It may skip values in between, but never misses the newest one, and never goes back within one store. It
         * outlives restarts, outages and restores. Once it has yielded a value, get() is at least as new, unless the
         * script is pinned or a web request stays at its revision. The watch itself always follows the newest one.
         *
         * While a release draws lots for requests, it yields the stored value, because the watch outlasts any request.
         * All value watches of a client share one connection.
         *
         * @param string     $name    A key or a path. A name that ends in a slash gives what tree() returns.
         * @param mixed      $default Stands in for a missing value. Without it, the loop throws KeyNotFoundException.
         *                            After that or any other error of get(), the next loop waits for a change.
         * @param float|null $timeout Seconds after which a loop over the watch ends, or null for no limit.
         *
         * @throws Exception\InvalidArgumentException  The name is empty, or the timeout is negative.
         */
        public function watchValue(string $name, #[\SensitiveParameter] mixed $default = Missing::Throws, ?float $timeout = null): ValueWatch {}

        /**
         * Reports every write and deletion of some keys or of a field. To follow a setting, watchValue() is simpler.
         *
         * While $prefix is a field, such as "database.host", each change is one of what get() gives for that name.
         * Otherwise it watches the keys that begin with $prefix.
         *
         * Changes arrive in order, without gaps or duplicates, even across
         * agent restarts. If reads follow the newest revision, a read after a change sees that change or a later one.
         *
         * A slow watcher falls behind, and catches up from old revisions. Watches do not report the values of a running
         * canary release.
         *
         * @param float|null $timeout      Seconds after which a loop over the watch stops waiting, or null for no limit.
         *                                 The loop still delivers all changes that are queued.
         * @param int|null   $fromRevision First revision to report. By default the watch first reports what has changed
         *                                 since the script read each key, or since its last watch of this name ended.
         *                                 For other keys, it starts after the script's last read of any key. If that
         *                                 history is gone, it reports the present state of each key that has changed.
         *
         * @throws Exception\ExceptionInterface  Without $fromRevision, see get(). Iteration throws CompactedException
         *                                       if it cannot go on without a gap, or the store was replaced: read
         *                                       again, then watch. (An embedded store retains 10,000 revisions, fewer
         *                                       with large values.) It throws UnavailableException if no server was
         *                                       ever reached, and also any other error that the server returns.
         */
        public function watch(string $prefix = '', ?float $timeout = null, ?int $fromRevision = null): Watch {}

        /**
         * Like watch(), but for event loops and select().
         *
         * @throws Exception\ExceptionInterface  See watch().
         */
        public function subscribe(string $prefix = '', ?int $fromRevision = null): Subscription {}

        /**
         * Holds a lock while a callback runs, and returns the callback's result. See lock() for the other arguments.
         *
         * It releases the lock even if the callback throws or the script ends. If the lock was valid when the callback
         * ended, a release that fails is no error, and the agent finishes it. If the lock was lost and the callback has
         * thrown too, that exception goes first, and the LockLostException is the last of its previous ones.
         *
         * @template T
         *
         * @param callable(Lock): T $callback A generator, whose body would run after the release, causes a TypeError.
         *
         * @return T
         *
         * @throws Exception\LockBusyException   Another client holds the lock. The callback has not run.
         * @throws Exception\LockLostException   The lock was lost while the callback ran.
         * @throws Exception\ExceptionInterface  See lock().
         */
        public function withLock(string $name, callable $callback, float $ttl = 10.0, float $wait = 0.0): mixed {}

        /**
         * Acquires an exclusive distributed lock.
         *
         * The host agent keeps the lock alive. It is released by release(), at the end of the request or job, or when
         * the process exits for any reason. Later reads include everything that earlier holders wrote.
         *
         * The lock fences the caller's writes of keys, through every client of the same store and user. After a loss,
         * each stores nothing and throws a LockLostException, until the lock is released or taken again. The caller is
         * the fiber that takes the lock, with the fibers that it starts or resumes. When that fiber ends, the lock
         * passes to the code that it returns to.
         *
         * Locks are not reentrant. If a fiber of this thread holds the lock, the call fails at once, despite $wait.
         *
         * A lock uses about 400 bytes of the store's quota. If a signal handler throws while the call waits, the caller
         * loses its place in the queue. The name may contain `##`, unless `rwlock`, `semaphore`, `latch`, `barrier` or `queue`
         * follows.
         *
         * @param string $name Name, relative to the client's prefix. Locks do not appear among the configuration keys.
         * @param float  $ttl  Seconds until the lock expires if its host fails. Rounded up; the minimum is 2.
         * @param float  $wait Seconds to wait while the lock is held. 0.0 does not wait; INF waits forever.
         *
         * @throws Exception\LockBusyException         Another client holds the lock.
         * @throws Exception\TimeoutException          The store did not respond.
         * @throws Exception\InvalidArgumentException  The name is empty, a duration is negative, or the caller still
         *                                             holds a lock, of any name, whose object it has dropped.
         * @throws Exception\UnsupportedException      The endpoints have no agent to keep the lock alive.
         * @throws Exception\UnavailableException      No server could be reached or started.
         */
        public function lock(string $name, float $ttl = 10.0, float $wait = 0.0): Lock {}

        /**
         * Acquires a reader-writer lock together with other readers, after the writers that arrived earlier.
         *
         * This method and the following ones have the parameters and exceptions of lock(). Reader-writer locks and
         * permits also last and fence as its lock does. Once such a call succeeds, reads include everything that was
         * written before. See docs/code/locks.md.
         */
        public function readLock(string $name, float $ttl = 10.0, float $wait = 0.0): Lock {}

        /** Acquires a reader-writer lock exclusively, after all readers and writers that arrived earlier. */
        public function writeLock(string $name, float $ttl = 10.0, float $wait = 0.0): Lock {}

        /** Acquires one of the permits of a semaphore, in order of arrival. Its callers must pass the same number. */
        public function semaphore(string $name, int $permits, float $ttl = 10.0, float $wait = 0.0): Lock {}

        /** Becomes a candidate in an election, without waiting. While the candidate leads, leader() returns $id. */
        public function leaderLatch(string $name, string $id = '', float $ttl = 10.0): LeaderLatch {}

        /** Returns the id of an election's leader, or null if it has no candidate. */
        public function leader(string $name): ?string {}

        /**
         * Enters a barrier once $parties callers are waiting for it, or immediately if another party is already inside.
         *
         * A caller whose $wait runs out either enters with the others or is not counted. Once all have left, the name can
         * be used for the next round.
         *
         * @throws Exception\TimeoutException  Too few parties arrived.
         */
        public function doubleBarrier(string $name, int $parties, float $ttl = 10.0, float $wait = 60.0): DoubleBarrier {}

        /**
         * Appends a job to a queue and returns its id. The value is encoded as in put().
         *
         * A job has the size limit of a value. No schema applies, and a rollback leaves it alone.
         *
         * @throws Exception\ExceptionInterface  See put().
         */
        public function putJob(string $queue, #[\SensitiveParameter] mixed $value): string {}

        /**
         * Takes the oldest available job of a queue, or returns null after $wait seconds.
         *
         * The client recovers from a lost response by itself. In `while ($job = $client->takeJob(...))`, the
         * variable holds the previous job while the next call waits, so release a job that you skip. A worker that is
         * stopped while it waits holds back one job, and delays the others by up to five seconds.
         */
        public function takeJob(string $queue, float $ttl = 10.0, float $wait = 0.0): ?Job {}

        /** Returns the number of jobs that are not completed, including those that workers hold. */
        public function countJobs(string $queue): int {}

        /**
         * Joins a group of workers that shard work, without waiting for the others. Share::rebalance() returns this worker's parts.
         * The fake does not support it. See docs/code/locks.md#sharding-work-across-workers.
         *
         * @param int $parts    The number of parts, from 1 to 1,024.
         * @param int $standbys How many workers stand by for each part besides its owner, from 0 to 4.
         *
         * @throws Exception\InvalidArgumentException  The existing workers use different numbers.
         * @throws Exception\TooLargeException         A number is above its limit.
         * @throws Exception\ExhaustedException        There are 256 workers.
         */
        public function share(string $name, int $parts, int $standbys = 0, float $ttl = 10.0): Share {}

        /**
         * Returns the service discovery API.
         *
         * Each call creates an object, so keep it in a variable. The results of find() and pick() are cached like
         * values: up to 1,024 look-ups for each store, within 8 MiB of JSON.
         */
        public function services(): Services {}

        /**
         * Starts a transaction: conditions and writes that are applied atomically in one revision.
         */
        public function transaction(): Transaction {}

        /**
         * Returns the revision that reads currently see.
         *
         * @throws Exception\ExceptionInterface  See get(). A missing key is not an error.
         */
        public function revision(): int {}

        /**
         * Returns a string that identifies the current values under the client's prefix. Use it to cache anything derived from them.
         * It is the revision, followed by the canary releases whose new values this request sees; see docs/changes/canaries.md.
         *
         * Like a read, the call assigns the request to the canary or the baseline of each release under the prefix.
         *
         * @throws Exception\ExceptionInterface  See revision().
         */
        public function cacheKey(): string {}

        /**
         * Evaluates a feature flag. It is stored in the key `flags/$name`, in the first layer that has it; see docs/code/flags.md.
         *
         * It returns $default if the flag is missing, invalid or of a different type than $default, or if the store cannot be
         * reached. A null default accepts every type. A flag that is off gives false if it is boolean, and otherwise $default.
         *
         * @param mixed $context The user's id, or an array of attributes, with the id as 'targetingKey'. An enum
         *                       counts as its value, or its name if it has none, and a Stringable as its string.
         *                       Collections, dates, Eloquent models and other objects give INVALID_CONTEXT.
         *
         * @throws Exception\InvalidArgumentException The flag is boolean, and the call has two arguments, of which $default is
         *                                            neither a boolean nor null. The user's id is the third argument.
         * @throws Exception\ExceptionInterface       The process may not read or cannot decrypt the flag. See get().
         */
        public function flag(string $name, #[\SensitiveParameter] mixed $default = false, mixed $context = null): mixed {}

        /** Like flag(), but also returns the reason for the result. */
        public function flagDetails(string $name, #[\SensitiveParameter] mixed $default = false, mixed $context = null): FlagDetails {}

        /**
         * Moves the reads of this process to the newest revision on this host, and returns it.
         *
         * @throws Exception\ExceptionInterface  See revision().
         */
        public function refresh(): int {}

        /**
         * Like refresh(), but later reads include every write that had completed on any host. It costs one round trip.
         *
         * @throws Exception\ExceptionInterface  The store did not answer.
         */
        public function sync(): int {}

        /**
         * Marks the start of a job or request in a long-running worker, and ends the previous one. It then behaves like
         * a php-fpm request: all clients stay at the revision of the first read, and it appears in traces and in the
         * pool's metrics. The call reads nothing, and works without a store.
         *
         * Under php-fpm and other web servers, this call does nothing. See docs/code/php.md#queue-workers-and-application-servers.
         *
         * It affects all clients in the process or thread, and ends any pin(). The peak memory that the metrics report
         * for a job is that of the whole process.
         */
        public function beginRequest(): void {}

        /**
         * Identifies the user of the current request or job for all clients, overriding `cfgstore.subject_cookie`.
         * A sticky release, with steps such as 'users:10%', gives all of a user's requests the same values. Call it before
         * the first read of a key in the release, because that read assigns the request. 42 and '42' are the same user.
         * null and '' mean a guest, who gets the old values.
         *
         * @throws Exception\TooLargeException  The subject has more than 4096 bytes.
         */
        public function setSubject(\Stringable|string|int|null $subject): void {}

        /**
         * Ends the job or request that beginRequest() started, if any, and releases the locks acquired during it.
         *
         * Under a web server, the request continues with its revision and locks. With $failed, it counts as failed
         * regardless of its status, and a later call does not undo that.
         *
         * @param bool $failed Whether the metrics and running releases count it as failed.
         */
        public function endRequest(bool $failed = false): void {}

        /**
         * Pins reads to the current revision, and returns it. The pin lasts until unpin() or the end of the request.
         * refresh(), acquiring a lock, a conflict and the request's own writes move the pinned revision forward.
         *
         * @throws Exception\ExceptionInterface  See revision().
         */
        public function pin(): int {}

        /**
         * Undoes pin(). Reads see the newest revision again.
         */
        public function unpin(): void {}

        /**
         * Returns the state of this host's mirror as last read, and whether its agent is alive. Contacts only that
         * agent, waits at most half a second, and starts no process.
         */
        public function status(): Status {}

        /**
         * Like get() without a default. Use `$client['key']`.
         *
         * @param string|int $offset
         */
        public function offsetGet(mixed $offset): mixed {}

        /**
         * Returns whether the key exists and its value is not null. Use `isset($client['key'])`.
         *
         * @param string|int $offset
         */
        public function offsetExists(mixed $offset): bool {}

        /**
         * Like put(). Use `$client['key'] = $value`.
         *
         * @param string|int $offset
         */
        public function offsetSet(mixed $offset, #[\SensitiveParameter] mixed $value): void {}

        /**
         * Like delete(). Use `unset($client['key'])`.
         *
         * @param string|int $offset
         */
        public function offsetUnset(mixed $offset): void {}
    }

    /**
     * One change of one key, as recorded in the history.
     */
    final class HistoryEntry
    {
        public readonly ChangeType $type;
        /** The key, without the client's prefix. */
        public readonly string $key;
        /** The new value; null for a delete. Not initialised if $error is set. */
        public readonly mixed $value;
        /** The previous value. Null if it did not exist, is no longer retained, or is encrypted with an unknown key. */
        public readonly mixed $previous;
        public readonly int $revision;
        /** The error if the value cannot be decrypted, otherwise null. */
        public readonly ?Exception\SealedException $error;
        /** Unix time in seconds, with millisecond precision. It never decreases from one revision to the next. */
        public readonly float $time;
        /** The authenticated user, or else the name that the client sent. May be empty. */
        public readonly string $author;
        /** Whether $author is an authenticated user. If false, the name was not checked. */
        public readonly bool $verified;
        /** The name that the client sent (`cfgstore.client_name` in PHP). May be empty. */
        public readonly string $client;
        /** The client's address, or `unix:uid=33` for a process on the member's host. May be empty. */
        public readonly string $address;
        /** The author's comment. May be empty. */
        public readonly string $comment;

        private function __construct() {}
    }

    enum DifferenceType: string
    {
        case Added = 'added';
        case Changed = 'changed';
        case Deleted = 'deleted';
    }

    /**
     * One difference between two revisions.
     */
    final class Difference
    {
        public readonly DifferenceType $type;
        /** The key, without the client's prefix. */
        public readonly string $key;
        /** Path in the document, as get() accepts it after the key and a dot. Empty for the whole value. */
        public readonly string $path;
        /** The old value, or null if it was absent. Not initialised if $error is set. */
        public readonly mixed $before;
        /**
         * The new value, or null if it is absent. Not initialised if $error is set. Two arrays may differ only in
         * order.
         */
        public readonly mixed $after;
        /** The error if a value cannot be decrypted, otherwise null. */
        public readonly ?Exception\SealedException $error;

        private function __construct() {}
    }

    /**
     * A value in a document, with the change that set it.
     */
    final class BlamedValue
    {
        /** Path in the document, as get() accepts it after the key and a dot. Empty for the whole value. */
        public readonly string $path;
        public readonly mixed $value;
        /** The change that set the value, or null if it is no longer retained or cannot be decrypted. */
        public readonly ?HistoryEntry $change;

        private function __construct() {}
    }

    enum ChangeSetState: string
    {
        case Open = 'open';
        case Published = 'published';
        case Rejected = 'rejected';
        case Discarded = 'discarded';
        case Releasing = 'releasing';
        case Withdrawn = 'withdrawn';
    }

    /** The result of the canary analysis for a release's current step. */
    enum ReleaseVerdict: string
    {
        case Ended = 'ended';
        case WaitingForTraffic = 'waiting for traffic';
        case WaitingForTime = 'waiting for time';
        case WaitingForHosts = 'waiting for hosts';
        case Passed = 'passed';
        case Failed = 'failed';
    }

    /** An event in the life of a change set, or a change to a protection rule. `Emergency` means published without approvals. */
    enum EventType: string
    {
        case Proposed = 'proposed';
        case Approved = 'approved';
        case Rejected = 'rejected';
        case Published = 'published';
        case Discarded = 'discarded';
        case Emergency = 'emergency';
        case Protection = 'protection';
        case Released = 'released';
        case Advanced = 'advanced';
        case Paused = 'paused';
        case Resumed = 'resumed';
        case Withdrawn = 'withdrawn';
        case Scheduled = 'scheduled';
        case Unscheduled = 'unscheduled';
        case Missed = 'missed';
        case Ended = 'ended';
        case Conflict = 'conflict';
    }

    /**
     * A snapshot of a proposed change; see docs/changes/proposals.md. The object is immutable. Its keys and prefixes include
     * the client's prefix, because a change set can also have keys outside it. Repeating an action has no effect.
     */
    final class ChangeSet
    {
        public readonly int $id;
        public readonly ChangeSetState $state;
        public readonly string $description;
        /** The authenticated user, or else the name that the client sent. */
        public readonly string $author;
        /** Whether $author is an authenticated user. */
        public readonly bool $verified;
        /** Unix time of the proposal in seconds. */
        public readonly float $time;
        /** Revision of the last event. For a published change set, it is the revision that wrote its values. */
        public readonly int $revision;
        /** The longest prefix that its keys share. */
        public readonly string $prefix;
        /** Number of keys that have changed since the proposal. It is 0 unless the change set is open. */
        public readonly int $conflicts;
        /** @var list<Review> The events after the proposal, oldest first. */
        public readonly array $reviews;
        /** @var list<Requirement> The rules that cover its keys. Empty unless it is open. */
        public readonly array $requirements;
        /** @var list<ProposedChange> Sorted by key. Not initialised by Client::changeSets(). */
        public readonly array $differences;
        /** @var list<array{key: string, path: string, message: string}> Not initialised by Client::changeSets(). Empty unless open. */
        public readonly array $violations;
        /** Null until a release starts. Client::changeSets() omits the counts and the verdict of a running step. */
        public readonly ?Release $release;

        private function __construct() {}

        /**
         * Approves the change set of another user, and returns it in its new state.
         *
         * @param string $comment One line of at most 1,024 bytes.
         *
         * @throws Exception\AccessDeniedException     The user is the author, or lacks the approvers' role.
         * @throws Exception\InvalidArgumentException  The change set is closed, or the client is not authenticated.
         * @throws Exception\ExceptionInterface        See Client::put().
         */
        public function approve(string $comment = ''): ChangeSet {}

        /** Like approve(), but closes the change set without publishing it. Root may always do so. */
        public function reject(string $comment = ''): ChangeSet {}

        /** Like reject(), for the author and for root. */
        public function discard(string $comment = ''): ChangeSet {}

        /**
         * Writes all changes in one revision, which later reads include.
         *
         * @param ?string $emergency With a reason, root needs no approvals. The reason is recorded and notified.
         *
         * @return int The revision.
         *
         * @throws Exception\ProtectedException        Approvals are missing.
         * @throws Exception\ConflictException         A key has changed since the proposal, so a retry cannot succeed.
         *                                             Client::changeSet() returns the three values.
         * @throws Exception\SchemaException           A value violates its current schema.
         * @throws Exception\InvalidArgumentException  The change set was rejected or discarded, or the reason is empty.
         * @throws Exception\ExceptionInterface        See Client::put().
         */
        public function publish(?string $emergency = null): int {}

        /**
         * Starts a canary release, which freezes the keys, rolls the new values out in steps, and then publishes them. It
         * rolls back automatically if requests fail or become slow; see docs/changes/canaries.md.
         *
         * This method and the four below return the change set in its new state, without $differences and $violations.
         *
         * @param list<string> $steps       Each is like '10%', 'users:10%', 'hosts:10%' or 'label:ring=0'.
         *                                  By default 1%, 10%, 50%, 100%.
         * @param ?float       $wait        The minimum duration of each step in seconds. By default 300.
         * @param bool         $manual      Whether only advance() ends a step. Automatic rollback still applies.
         * @param ?int         $minRequests The minimum number of canary requests in each step. By default 100.
         * @param ?float       $slow        The seconds after which a request counts as slow. By default 1.
         * @param ?float       $maxErrors   The fraction of requests that may fail in one minute. By default 0.05.
         * @param bool         $compareResponses Whether clearly different status classes or response sizes also roll it back.
         * @param string       $expectDifference Why responses are expected to differ. It skips the comparison, even if a rule
         *                                  requires one.
         *
         * @throws Exception\InvalidArgumentException  The plan is invalid, or the change set is closed.
         * @throws Exception\ProtectedException        Approvals are missing, or another release has frozen a key.
         * @throws Exception\ExceptionInterface        See publish().
         */
        public function release(
            array $steps = [],
            ?float $wait = null,
            bool $manual = false,
            ?int $minRequests = null,
            ?float $slow = null,
            ?float $maxErrors = null,
            bool $compareResponses = false,
            string $expectDifference = '',
        ): ChangeSet {}

        /**
         * Moves to the next step without waiting for the canary analysis, or publishes the change set after the last step.
         * It does nothing if the step that $release shows is already over. If $release is null, it ends the current step.
         *
         * @throws Exception\InvalidArgumentException  No release is running.
         * @throws Exception\ExceptionInterface        See publish().
         */
        public function advance(): ChangeSet {}

        /** Pauses the release at its current step. Automatic rollback still applies. It throws like advance(). */
        public function pause(): ChangeSet {}

        /** Resumes a paused release. It throws like advance(). */
        public function resume(): ChangeSet {}

        /**
         * Rolls the release back, and closes the change set. It needs no approval, and throws like advance().
         *
         * @param string $reason One line of at most 1,024 bytes.
         */
        public function withdraw(string $reason = ''): ChangeSet {}
    }

    /**
     * The progress of a canary release when its change set was read.
     */
    final class Release
    {
        /** @var list<string> All steps, such as '10%'. */
        public readonly array $plan;
        /** Number of the running or last step, from 1. */
        public readonly int $step;
        /** @var list<ReleaseStep> The steps that have begun, oldest first. */
        public readonly array $steps;
        public readonly bool $paused;
        public readonly ReleaseVerdict $verdict;
        /** The reason for the verdict, or why the release ended, as a sentence. */
        public readonly string $reason;
        /** Number of hosts that have counted requests in the running step. */
        public readonly int $hosts;

        private function __construct() {}
    }

    /**
     * A step of a release, with the requests that read one of its keys.
     */
    final class ReleaseStep
    {
        /** As in the plan. */
        public readonly string $target;
        /** Unix time of its start in seconds. */
        public readonly float $time;
        /** The baseline: requests that read the old values. */
        public readonly RequestCounts $stable;
        /** The canary: requests that read the new values. */
        public readonly RequestCounts $canary;

        private function __construct() {}
    }

    /**
     * The requests of one group in one step of a release.
     */
    final class RequestCounts
    {
        /** The requests that have finished, or whose worker has died. */
        public readonly int $requests;
        public readonly int $failed;
        /** A request counts as soon as it has taken too long, even if it has not ended. */
        public readonly int $slow;

        private function __construct() {}
    }

    /**
     * The change of one key in a change set. A value is null if the key is absent, and not initialised if $error is set.
     */
    final class ProposedChange
    {
        public readonly DifferenceType $type;
        /** The full key, including the client's prefix. */
        public readonly string $key;
        /** The value at the time of the proposal. */
        public readonly mixed $base;
        /** The current value if $conflict is true, otherwise the same as $base. */
        public readonly mixed $current;
        public readonly mixed $proposed;
        /** Whether the key of an open change set has changed since the proposal. */
        public readonly bool $conflict;
        /** The error if a value cannot be decrypted, otherwise null. */
        public readonly ?Exception\SealedException $error;

        private function __construct() {}
    }

    /**
     * An approval, a step of a release, or the event that closed a change set.
     */
    final class Review
    {
        public readonly EventType $type;
        /** The authenticated user, or else the name that the client sent. */
        public readonly string $author;
        /** Whether $author is an authenticated user. */
        public readonly bool $verified;
        /** Unix time in seconds. */
        public readonly float $time;
        /** The comment, or the reason for an emergency. May be empty. */
        public readonly string $comment;

        private function __construct() {}
    }

    /**
     * A protection rule that a change set must satisfy.
     */
    final class Requirement
    {
        /** The full prefix, including the client's prefix. */
        public readonly string $prefix;
        /** Number of users besides the author who must approve. */
        public readonly int $approvals;
        /** The role that they must have. */
        public readonly string $role;
        /** @var list<string> The users whose approvals count now. */
        public readonly array $approvedBy;
        /** Whether the change set must be rolled out as a canary release. */
        public readonly bool $requireRelease;
        /** Whether that release must compare responses, or say why they differ. */
        public readonly bool $compareResponses;

        private function __construct() {}
    }

    /**
     * The rule of a protected prefix.
     */
    final class Protection
    {
        /** Key prefix, without the client's prefix. */
        public readonly string $prefix;
        /** Number of users besides the author who must approve. */
        public readonly int $approvals;
        /** The role that they must have. */
        public readonly string $role;
        /** Whether a change set must be rolled out as a canary release. */
        public readonly bool $requireRelease;
        /** Whether that release must compare responses, or say why they differ. */
        public readonly bool $compareResponses;

        private function __construct() {}
    }

    /**
     * A history retention rule.
     */
    final class Retention
    {
        /** Key prefix, without the client's prefix. Empty matches all keys. The longest matching prefix applies. */
        public readonly string $prefix;
        /** Maximum number of changes per key. 0 disables the history. */
        public readonly int $count;
        /** Maximum age of a change in seconds, or 0 for no limit. */
        public readonly int $maxAge;

        private function __construct() {}
    }

    /**
     * A schema that is bound to a pattern.
     */
    final class Schema
    {
        /** A key, or a prefix followed by "*", without the client's prefix. */
        public readonly string $pattern;
        /** The schema, decoded like a value, so an empty object is `[]`. Null if $sealed is true. */
        public readonly array|bool|null $schema;
        /** Whether the binding requires encrypted values instead of a schema. */
        public readonly bool $sealed;

        private function __construct() {}
    }

    /**
     * A notification rule and its progress.
     */
    final class Notification
    {
        public readonly string $name;
        /**
         * The target, in the form that Client::setNotification() takes. Slack URLs and webhook query strings are
         * hidden. Null if a newer version wrote the rule and this one cannot read it; $prefix, $kinds and $values are
         * then meaningless.
         */
        public readonly ?array $target;
        /** The full key prefix, including the client's prefix. Empty matches all keys. */
        public readonly string $prefix;
        /** @var list<ChangeType|EventType> Empty means puts and deletes. */
        public readonly array $kinds;
        public readonly bool $values;
        /** Every change up to this revision has been delivered, or has become a dead letter. */
        public readonly int $doneThroughRevision;
        /** Number of retained dead letters. */
        public readonly int $deadLetters;
        /** Error of the last delivery attempt. Null if it succeeded, or if the responding member is not the leader. */
        public readonly ?string $lastError;

        private function __construct() {}
    }

    /**
     * A notification that could not be delivered.
     */
    final class DeadLetter
    {
        /** Id, unique within the rule. */
        public readonly int $id;
        /** Name of the rule. */
        public readonly string $name;
        /** First revision that the notification covers. */
        public readonly int $fromRevision;
        /** Last revision that the notification covers. */
        public readonly int $toRevision;
        /** Why it could not be delivered. */
        public readonly string $reason;
        /** Unix time in seconds at which delivery was abandoned, with millisecond precision. */
        public readonly float $time;

        private function __construct() {}
    }

    /**
     * The state of this host's mirror and agent.
     *
     * The mirror becomes stale while the agent is down, and also while it is alive but cannot confirm that the mirror
     * is current: no member is reachable, the cluster has no leader, or the mirror's file system is full. Changing the
     * host's time does not make it stale.
     */
    final class Status
    {
        /** Whether this host has a copy of the configuration. If false, the numbers below are 0. */
        public readonly bool $synced;
        /** Revision that reads see. */
        public readonly int $revision;
        /** Generation of the mirror. It increases with every publish on this host. */
        public readonly int $generation;
        /** Number of keys in the mirror, across all prefixes. */
        public readonly int $keys;
        /** Whether the data comes from the last copy on disk or from a seed, and no member has confirmed it yet. */
        public readonly bool $restored;
        /**
         * Whether the agent sent a heartbeat in the last three seconds. A live agent may still be unable to update the
         * mirror; see `$lastError`.
         */
        public readonly bool $agentAlive;
        /** The process id that the agent reports, or 0 if unknown. */
        public readonly int $agentPid;
        /** Seconds since the agent's last heartbeat, or null if it has sent no heartbeat. */
        public readonly ?float $silentSeconds;
        public readonly string $dataDir;
        public readonly ?string $mirrorDir;
        /** `immutable` or `refcounted`. */
        public readonly string $valueMode;
        /** `request` or `latest`. */
        public readonly string $consistency;
        /**
         * Why reads do not see the newest data (for example, the mirror's file system is full), or why the agent could
         * not be restarted. Null if there is no error.
         */
        public readonly ?string $lastError;

        private function __construct() {}
    }
}
