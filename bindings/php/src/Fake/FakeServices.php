<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Exception\KeyNotFoundException;
use Cfgstore\Fake\Internal\Check;
use Cfgstore\Fake\Internal\HealthCheck;
use Cfgstore\Fake\Internal\Instance;
use Cfgstore\Fake\Internal\Json;
use Cfgstore\Fake\Internal\Query;
use Cfgstore\Fake\Internal\State;
use Cfgstore\ServicesInterface;

/** See Cfgstore\Services. The fake has one host, in one data centre. */
final class FakeServices implements ServicesInterface
{
    private const DATACENTER = 'dc1';

    /** @internal */
    public function __construct(private readonly Store $store)
    {
    }

    public function register(
        string $name,
        int $port = 0,
        array $tags = [],
        #[\SensitiveParameter] ?array $check = null,
        string $id = '',
        string $address = '',
        ?array $meta = null,
        ?array $weights = null,
    ): string {
        $instance = new Instance($name, $id === '' ? $name : $id, $address, $port, $tags, $meta ?? [], $weights ?? []);
        $this->store->write(static function (State $state) use ($instance, $check): void {
            $instance->start($check ?? [], $state->instances[$instance->id] ?? null, $state->now());
            $state->publish($instance);
        });
        return $instance->id;
    }

    public function deregister(string $id): void
    {
        $this->store->write(static fn (State $state) => $state->withdraw(self::instance($state, $id)));
    }

    public function heartbeat(string $id, string $status = 'passing', string $note = '', string $checkId = ''): void
    {
        HealthCheck::state($status);
        $this->store->write(static function (State $state) use ($id, $status, $note, $checkId): void {
            $instance = self::instance($state, $id);
            $checks = array_filter($instance->checks, static fn (HealthCheck $check): bool =>
                $check->ttlSecs !== null && in_array($checkId, ['', $check->id], true));
            Check::that($checks !== [], "instance \"$id\" has no such TTL check; register it with one");
            foreach ($checks as $check) {
                $check->report($status, self::text($note), $state->now());
            }
            $state->publish($instance);
        });
    }

    public function maintain(string $id, ?string $reason): void
    {
        $this->store->write(static function (State $state) use ($id, $reason): void {
            $instance = self::instance($state, $id);
            $instance->maintenance = $reason === null ? null : self::text($reason);
            $state->publish($instance);
        });
    }

    public function pending(): ?string
    {
        return null;
    }

    public function local(): array
    {
        $instances = $this->store->access(static fn (State $state): array => $state->instances);
        ksort($instances, SORT_STRING);
        $describe = static fn (Instance $instance): array => Json::decode($instance->json(withOutput: true));
        return array_map($describe, array_values($instances));
    }

    public function find(
        string $name,
        array $tags = [],
        bool $all = false,
        string $datacenter = '',
        bool $fallback = false,
    ): array {
        $found = (new Query($name, $tags, $all))->select($this->store->snapshot()->records);
        if ($datacenter === '') {
            return $found;
        }
        if (strcasecmp($datacenter, self::DATACENTER) !== 0) {
            throw new KeyNotFoundException("there is no data centre \"$datacenter\"; the fake has " . self::DATACENTER);
        }
        return array_map(static fn (array $instance): array => $instance + ['datacenter' => self::DATACENTER], $found);
    }

    public function pick(string $name, array $tags = [], string $datacenter = '', bool $fallback = false): ?array
    {
        $found = $this->find($name, $tags, false, $datacenter, $fallback);
        $weights = array_map(static fn (array $one): int => $one['weights'][$one['status']] ?? 1, $found);
        // If no instance has a weight, all are equal.
        $weights = array_sum($weights) > 0 ? $weights : array_fill(0, count($found), 1);
        $point = random_int(1, max(1, array_sum($weights)));
        foreach ($weights as $index => $weight) {
            if (($point -= $weight) <= 0) {
                return $found[$index];
            }
        }
        return null;
    }

    public function watch(string $name, array $tags = [], bool $all = false, ?float $timeout = null): FakeServiceWatch
    {
        return new FakeServiceWatch($this->store, new Query($name, $tags, $all), $timeout ?? INF);
    }

    private static function instance(State $state, string $id): Instance
    {
        return $state->instances[$id]
            ?? throw new KeyNotFoundException("the fake has no instance \"$id\"; register it");
    }

    /** Replaces bytes that are not UTF-8. */
    private static function text(string $bytes): string
    {
        return Json::decode((string) json_encode($bytes, JSON_INVALID_UTF8_SUBSTITUTE));
    }
}
