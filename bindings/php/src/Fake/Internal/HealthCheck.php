<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * A check of an instance. The fake connects to nothing, so an HTTP or TCP check keeps its first status.
 *
 * @internal
 */
final class HealthCheck
{
    /** From best to worst. */
    public const STATES = ['passing', 'warning', 'critical'];
    private const FIELDS = [
        'id', 'name', 'notes', 'ttl', 'http', 'tcp', 'interval', 'timeout', 'method', 'headers', 'tls_skip_verify',
        'status', 'remove_after',
    ];
    private const UNIT_SECS = ['h' => 3600, 'm' => 60, 's' => 1, 'ms' => 1e-3, 'us' => 1e-6, 'ns' => 1e-9];

    public readonly string $id;
    public readonly ?float $ttlSecs;
    public string $status;
    private string $output = '';
    private float $reportedAt;
    private float $changedAt;
    private readonly ?float $removeAfterSecs;
    /** @var array<string, string> */
    private readonly array $labels;

    public function __construct(#[\SensitiveParameter] mixed $fields, string $defaultId, float $now)
    {
        Check::that(is_array($fields), "a check is an array, such as ['ttl' => 10]");
        $fields = array_filter($fields, static fn (mixed $field): bool => $field !== null);
        Check::fields('a check', $fields, self::FIELDS);
        $kinds = array_values(array_intersect(['ttl', 'http', 'tcp'], array_keys($fields)));
        Check::that(count($kinds) === 1, 'a check has exactly one of ttl, http and tcp');
        $this->labels = ['name' => $fields['name'] ?? '', 'kind' => $kinds[0], 'notes' => $fields['notes'] ?? ''];
        Check::strings('the id, name and notes of a check', [$fields['id'] ?? '', ...$this->labels]);
        $this->id = ($fields['id'] ?? '') === '' ? $defaultId : $fields['id'];
        $this->ttlSecs = self::seconds($fields['ttl'] ?? null, least: 1e-9);
        $this->removeAfterSecs = self::seconds($fields['remove_after'] ?? null);
        $hasTimes = self::seconds($fields['interval'] ?? null) !== null || isset($fields['timeout']);
        Check::that($this->ttlSecs === null || !$hasTimes, 'a TTL check has no interval and no timeout');
        $this->status = self::state($fields['status'] ?? ($this->ttlSecs === null ? 'passing' : 'critical'));
        $this->reportedAt = $this->changedAt = $now;
    }

    public static function state(mixed $status): string
    {
        Check::that(in_array($status, self::STATES, true), 'the status must be passing, warning or critical');
        return $status;
    }

    /** Takes over the result of the check that this one replaces. The time until its removal starts again. */
    public function succeed(self $old): void
    {
        [$this->status, $this->output] = [$old->status, $old->output];
        $this->reportedAt = $old->reportedAt;
    }

    public function report(string $status, string $output, float $now): void
    {
        $this->changedAt = $status === $this->status ? $this->changedAt : $now;
        [$this->status, $this->output, $this->reportedAt] = [$status, $output, $now];
    }

    /** Returns whether its TTL has just ended. */
    public function expire(float $now): bool
    {
        $end = $this->reportedAt + ($this->ttlSecs ?? INF);
        if ($this->status === 'critical' || $now < $end) {
            return false;
        }
        $this->report('critical', "no heartbeat for {$this->ttlSecs}s", $end);
        return true;
    }

    public function isDueForRemoval(float $now): bool
    {
        return $this->status === 'critical' && $now >= $this->changedAt + ($this->removeAfterSecs ?? INF);
    }

    /** @return array<string, string> */
    public function describe(bool $withOutput): array
    {
        ['name' => $name, 'kind' => $kind, 'notes' => $notes] = $this->labels;
        $fields = ['id' => $this->id, 'name' => $name, 'kind' => $kind, 'status' => $this->status, 'notes' => $notes];
        return array_diff($fields + ['output' => $withOutput ? $this->output : ''], ['']);
    }

    private static function seconds(mixed $time, float $least = 1): ?float
    {
        $time = is_string($time) && is_numeric($time) ? (float) $time : $time;
        if (is_string($time) && preg_match_all('/\G(\d*\.?\d+)(h|ms|m|s|us|ns)/', $time, $parts)) {
            $seconds = static fn (string $number, string $unit): float => (float) $number * self::UNIT_SECS[$unit];
            $time = implode($parts[0]) === $time ? array_sum(array_map($seconds, $parts[1], $parts[2])) : $time;
        }
        $isValid = $time === null || ((is_int($time) || is_float($time)) && $time >= $least && $time <= 30 * 86400);
        Check::that($isValid, "this time of a check is seconds or text such as 1m30s, from $least s to 30 days");
        return $time;
    }
}
