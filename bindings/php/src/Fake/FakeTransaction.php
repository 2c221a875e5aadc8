<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Exception\ConflictException;
use Cfgstore\Exception\LockLostException;
use Cfgstore\Exception\TooLargeException;
use Cfgstore\Fake\Internal\Check;
use Cfgstore\Fake\Internal\Json;
use Cfgstore\Fake\Internal\State;
use Cfgstore\LockInterface;
use Cfgstore\TransactionInterface;

/** See Cfgstore\Transaction. */
final class FakeTransaction implements TransactionInterface
{
    private const MAX_OPERATIONS = 128;

    /** @var list<array{string, ?int}> A key and its revision: 0 if it must be absent, null if it must exist. */
    private array $conditions = [];
    /** @var list<LockInterface> */
    private array $locks = [];
    /** @var list<array{string, ?string, ?float}> A key, its bytes (null deletes it) and its ttl. */
    private array $writes = [];
    private bool $isCommitted = false;

    /** @internal */
    public function __construct(private readonly Store $store, private readonly string $prefix)
    {
    }

    public function ifRevision(string $key, int $revision): static
    {
        Check::that($revision >= 1, "revision $revision is invalid; revisions begin at 1");
        return $this->add($this->conditions, [Check::key($this->prefix, $key), $revision]);
    }

    public function ifExists(string $key): static
    {
        return $this->add($this->conditions, [Check::key($this->prefix, $key), null]);
    }

    public function ifAbsent(string $key): static
    {
        return $this->add($this->conditions, [Check::key($this->prefix, $key), 0]);
    }

    public function ifHeld(LockInterface $lock): static
    {
        return $this->add($this->locks, $lock);
    }

    public function put(string $key, #[\SensitiveParameter] mixed $value, ?float $ttl = null): static
    {
        return $this->putBytes($key, Json::encode($value), $ttl);
    }

    public function putBytes(string $key, #[\SensitiveParameter] string $bytes, ?float $ttl = null): static
    {
        return $this->add($this->writes, [Check::key($this->prefix, $key), $bytes, Check::ttl($ttl)]);
    }

    public function delete(string $key): static
    {
        return $this->add($this->writes, [Check::key($this->prefix, $key), null, null]);
    }

    public function comment(string $text): static
    {
        $this->checkOpen();
        Check::comment($text);
        return $this;
    }

    public function commit(): int
    {
        return $this->store->write($this->commitTo(...));
    }

    /**
     * @internal
     *
     * @param bool $keepsDeadlines Whether keys that expire keep their time.
     */
    public function commitTo(State $state, bool $keepsDeadlines = false): int
    {
        $this->checkOpen();
        $this->isCommitted = true;
        // A committed transaction must not keep a lock alive.
        [$locks, $this->locks] = [$this->locks, []];
        if (max(count($this->writes), count($this->conditions) + count($locks)) > self::MAX_OPERATIONS) {
            throw new TooLargeException('a transaction may have 128 conditions and 128 writes; split it');
        }
        $writes = [];
        $size = 0;
        foreach ($this->writes as [$key, $bytes, $ttl]) {
            Check::that(!isset($writes[$key]), "key \"$key\" is written twice; a transaction may write it once");
            $writes[$key] = [$bytes, $keepsDeadlines ? $state->deadlines[$key] ?? null : $state->deadline($ttl)];
            $size += strlen($key) + strlen($bytes ?? '');
        }
        Check::size('the request', $size, Check::MAX_REQUEST_BYTES);
        foreach ($locks as $lock) {
            if (!$lock->isHeld()) {
                throw new LockLostException("not written: lock \"$lock->key\" is no longer held");
            }
        }
        $this->checkConditions($state);
        return $state->apply($writes);
    }

    private function checkConditions(State $state): void
    {
        $failures = '';
        foreach ($this->conditions as [$key, $wanted]) {
            $actual = $state->records[$key]->revision ?? 0;
            $failures .= match (true) {
                $wanted === null ? $actual > 0 : $actual === $wanted => '',
                $actual === 0 => "key \"$key\" does not exist; ",
                $wanted === 0 => "key \"$key\" already exists (revision $actual); ",
                default => "key \"$key\" is at revision $actual, not $wanted; ",
            };
        }
        if ($failures !== '') {
            throw new ConflictException("not written: {$failures}read the current value and decide again");
        }
    }

    /** @param list<mixed> $list */
    private function add(array &$list, #[\SensitiveParameter] mixed $item): static
    {
        $this->checkOpen();
        $list[] = $item;
        return $this;
    }

    private function checkOpen(): void
    {
        Check::that(!$this->isCommitted, 'the transaction is already committed; begin a new one');
    }
}
