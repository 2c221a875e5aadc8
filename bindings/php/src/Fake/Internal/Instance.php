<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

/**
 * A registered instance of a service.
 *
 * @internal
 */
final class Instance
{
    private const HOST = 'localhost';
    private const HOST_ADDRESS = '127.0.0.1';

    /** The reason, while it is out of service. */
    public ?string $maintenance = null;
    /** @var array<HealthCheck> By their id. */
    public array $checks = [];

    /**
     * @param array<string>         $tags
     * @param array<string, string> $meta
     * @param array<string, int>    $weights
     */
    public function __construct(
        private readonly string $service,
        public readonly string $id,
        private readonly string $address,
        private readonly int $port,
        private readonly array $tags,
        private readonly array $meta,
        private readonly array $weights,
    ) {
        Check::name('the name of a service', $service);
        Check::name('the id of an instance', $id);
        $isName = preg_match('/^([\w-]{1,63}(\.|$))*$/D', $address) === 1;
        $isAddress = $isName || (!str_contains($address, "\0") && inet_pton($address) !== false);
        Check::that($isAddress, 'the address is neither an IP address nor a host name; give the port separately');
        Check::strings('$tags', $tags);
        Check::that(count($tags) <= 64, 'an instance has at most 64 tags');
        Check::strings('$meta', $meta);
        Check::fields('$weights', $weights, ['passing', 'warning']);
        foreach ([$port, ...$weights] as $number) {
            Check::that(is_int($number) && $number >= 0 && $number <= 65535, 'a port or weight is 0 to 65535');
        }
        Check::that(($weights['passing'] ?? 1) > 0, 'the weight for passing must be at least 1');
    }

    public static function prefix(string $service): string
    {
        return '/services/' . self::escaped(strtolower($service)) . '/';
    }

    public static function keyOf(string $service, string $id, string $host): string
    {
        return self::prefix($service) . self::escaped($id) . '@' . self::escaped($host);
    }

    public function key(): string
    {
        return self::keyOf($this->service, $this->id, self::HOST);
    }

    /**
     * Sets its checks, and takes over the results and the maintenance of the instance that it replaces.
     *
     * @param array<mixed> $given One check, or a list of them.
     */
    public function start(#[\SensitiveParameter] array $given, ?self $old, float $now): void
    {
        $given = array_is_list($given) ? $given : [$given];
        Check::that(count($given) <= 8, 'an instance has at most 8 checks');
        foreach ($given as $index => $fields) {
            $check = new HealthCheck($fields, "service:$this->id" . (count($given) > 1 ? ':' . $index + 1 : ''), $now);
            Check::that(!isset($this->checks[$check->id]), "check \"$check->id\": the id is in use; choose another");
            $check->succeed($old->checks[$check->id] ?? $check);
            $this->checks[$check->id] = $check;
        }
        $this->maintenance = $old?->maintenance;
        Check::that(strlen($this->json()) <= 16384, 'a registration has at most 16384 bytes as JSON');
    }

    /** Returns whether a TTL has just ended. */
    public function expire(float $now): bool
    {
        return array_filter($this->checks, static fn (HealthCheck $check): bool => $check->expire($now)) !== [];
    }

    public function isDueForRemoval(float $now): bool
    {
        $isDue = static fn (HealthCheck $check): bool => $check->isDueForRemoval($now);
        return array_filter($this->checks, $isDue) !== [];
    }

    public function json(bool $withOutput = false): string
    {
        $checks = array_map(static fn (HealthCheck $check): array => $check->describe($withOutput), $this->checks);
        if ($this->maintenance !== null) {
            $check = ['id' => "_service_maintenance:$this->id", 'kind' => 'maintenance', 'status' => 'critical'];
            $checks[] = array_diff($check + ['notes' => $this->maintenance], ['']);
        }
        $states = array_intersect(HealthCheck::STATES, ['passing', ...array_column($checks, 'status')]);
        $meta = $this->meta;
        ksort($meta, SORT_STRING);
        return Json::encode([
            'service' => $this->service,
            'id' => $this->id,
            'host' => self::HOST,
            'address' => $this->hasOwnAddress() ? $this->address : self::HOST_ADDRESS,
            'port' => $this->port,
            'status' => end($states),
            'tags' => array_values($this->tags),
            'meta' => (object) $meta,
            'weights' => array_replace(['passing' => 1, 'warning' => 1], $this->weights),
            'checks' => array_values($checks),
            'host_address' => self::HOST_ADDRESS,
            'has_own_address' => $this->hasOwnAddress(),
        ]);
    }

    /** Any spelling of 0.0.0.0 and :: stands for the host's address. */
    private function hasOwnAddress(): bool
    {
        return preg_match('/^(::ffff:(?=.+[.:]))?(0x|[0.:])*$/iD', $this->address) !== 1;
    }

    private static function escaped(string $part): string
    {
        return strtr(rawurlencode($part), ['%3A' => ':', '~' => '%7E']);
    }
}
