<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Exception\ConflictException;
use Cfgstore\Exception\LockLostException;
use Cfgstore\Exception\TooLargeException;
use Cfgstore\Fake\Internal\Check;
use Cfgstore\Fake\Internal\Json;
use Cfgstore\Fake\Internal\Layers;
use Cfgstore\Fake\Internal\Plan;
use Cfgstore\Fake\Internal\State;
use Cfgstore\Fake\Internal\Target;
use Cfgstore\Fake\Internal\Write;
use Cfgstore\LockInterface;
use Cfgstore\TransactionInterface;

/** See Cfgstore\Transaction. */
final class FakeTransaction implements TransactionInterface
{
    private const MAX_OPERATIONS = 128;

    /** @var list<array{string, ?int}> A name and its revision: 0 if it must be absent, null if it must exist. */
    private array $conditions = [];
    /** @var list<LockInterface> */
    private array $locks = [];
    /** @var list<Write> */
    private array $writes = [];
    private bool $isCommitted = false;

    /** @internal */
    public function __construct(private readonly Store $store, private readonly Layers $layers)
    {
    }

    public function ifRevision(string $key, int $revision): static
    {
        Check::that($revision >= 1, "revision $revision is invalid; revisions begin at 1");
        return $this->add($this->conditions, [$this->checked($key), $revision]);
    }

    public function ifExists(string $key): static
    {
        return $this->add($this->conditions, [$this->checked($key), null]);
    }

    public function ifAbsent(string $key): static
    {
        return $this->add($this->conditions, [$this->checked($key), 0]);
    }

    public function ifHeld(LockInterface $lock): static
    {
        return $this->add($this->locks, $lock);
    }

    public function put(string $key, #[\SensitiveParameter] mixed $value, ?float $ttl = null): static
    {
        return $this->write(new Write('put', $key, Json::encode($value), $ttl));
    }

    public function putBytes(string $key, #[\SensitiveParameter] string $bytes, ?float $ttl = null): static
    {
        return $this->write(new Write('putBytes', $key, $bytes, $ttl));
    }

    public function delete(string $key): static
    {
        return $this->write(new Write('delete', $key));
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

    /** @internal */
    public function write(Write $write): static
    {
        $this->checked($write->name);
        Check::ttl($write->ttl);
        return $this->add($this->writes, $write);
    }

    /** @internal */
    public function commitTo(State $state): int
    {
        $this->checkOpen();
        $this->isCommitted = true;
        // A committed transaction must not keep a lock alive.
        [$locks, $this->locks] = [$this->locks, []];
        if (max(count($this->writes), count($this->conditions) + count($locks)) > self::MAX_OPERATIONS) {
            throw new TooLargeException('a transaction may have 128 conditions and 128 writes; split it');
        }
        $size = 0;
        foreach ($this->writes as $write) {
            $size += strlen($this->layers->prefixes[0] . $write->name) + strlen($write->bytes ?? '');
        }
        Check::size('the request', $size, Check::MAX_REQUEST_BYTES);
        $this->store->claims()->checkFence($state);
        foreach ($locks as $lock) {
            if (!$lock->isHeld()) {
                throw new LockLostException("not written: lock \"$lock->key\" is no longer held");
            }
        }
        $this->checkConditions($state);
        $writes = Plan::of($this->writes, $state, $this->layers);
        foreach ($writes as $key => [$bytes]) {
            Check::size("key \"$key\" with its value", strlen($key . $bytes), Check::MAX_REQUEST_BYTES);
        }
        return $state->apply($writes);
    }

    private function checkConditions(State $state): void
    {
        $failures = '';
        foreach ($this->conditions as [$name, $wanted]) {
            $target = new Target($state->records, $this->layers, $name);
            $key = $this->layers->prefixes[0] . $name;
            // A field has the revision of its document, also while it is absent.
            $actual = $state->records[$this->layers->prefixes[0] . ($target->field->key ?? $name)]->revision ?? 0;
            $holds = match ($wanted) {
                null => $target->exists,
                0 => !$target->exists,
                default => $actual === $wanted,
            };
            $failures .= match (true) {
                $holds => '',
                $actual === 0, $wanted === null => "key \"$key\" does not exist; ",
                $wanted === 0 => "key \"$key\" already exists (revision $actual); ",
                default => "key \"$key\" is at revision $actual, not $wanted; ",
            };
        }
        if ($failures !== '') {
            throw new ConflictException("not written: {$failures}read the current value and decide again");
        }
    }

    private function checked(string $name): string
    {
        Check::key($this->layers->prefixes[0], $name);
        return $name;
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
