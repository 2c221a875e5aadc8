<?php

declare(strict_types=1);

namespace Cfgstore\Symfony;

use Cfgstore\ClientInterface;
use Cfgstore\Entry;
use Cfgstore\Exception\ExceptionInterface;
use Cfgstore\ExtendedReaderInterface;
use Cfgstore\FlagDetails;
use Cfgstore\ReaderInterface;
use Cfgstore\Symfony\Profiler\ReadLog;

/**
 * The service behind ReaderInterface. During a request or a message it reads from one view, which it takes at
 * the first read. At other times it reads from the client, and so follows the store.
 *
 * The methods pass on only the arguments that they were given. An omitted default differs from null, and flag() refuses
 * a user in place of the default only if it has no third argument.
 */
final class Config implements ExtendedReaderInterface
{
    private bool $holding = false;
    private ?ReaderInterface $view = null;

    /** @param \Closure(): ClientInterface $client */
    public function __construct(private readonly \Closure $client, private readonly ?ReadLog $log = null)
    {
    }

    public function get(string $key, #[\SensitiveParameter] mixed $default = null): mixed
    {
        return $this->reader($key)->get(...func_get_args());
    }

    public function getInt(string $key, #[\SensitiveParameter] ?int $default = null): ?int
    {
        return $this->reader($key)->getInt(...func_get_args());
    }

    public function getFloat(string $key, #[\SensitiveParameter] ?float $default = null): ?float
    {
        return $this->reader($key)->getFloat(...func_get_args());
    }

    public function getBool(string $key, #[\SensitiveParameter] ?bool $default = null): ?bool
    {
        return $this->reader($key)->getBool(...func_get_args());
    }

    public function getString(string $key, #[\SensitiveParameter] ?string $default = null): ?string
    {
        return $this->reader($key)->getString(...func_get_args());
    }

    public function getArray(string $key, #[\SensitiveParameter] ?array $default = null): ?array
    {
        return $this->reader($key)->getArray(...func_get_args());
    }

    public function getBytes(string $key, #[\SensitiveParameter] ?string $default = null): ?string
    {
        return $this->reader($key)->getBytes(...func_get_args());
    }

    public function has(string $key): bool
    {
        return $this->reader($key)->has($key);
    }

    public function entry(string $key): Entry
    {
        return $this->reader($key)->entry($key);
    }

    public function all(string $prefix = ''): array
    {
        return $this->reader($prefix . '*')->all($prefix);
    }

    public function tree(string $prefix = ''): array
    {
        return $this->reader($prefix . '*')->tree($prefix);
    }

    public function revision(): int
    {
        return $this->reader(null)->revision();
    }

    public function cacheKey(): string
    {
        return $this->reader(null)->cacheKey();
    }

    public function flag(string $name, #[\SensitiveParameter] mixed $default = false, mixed $context = null): mixed
    {
        return $this->flags($name)->flag(...func_get_args());
    }

    public function flagDetails(
        string $name,
        #[\SensitiveParameter] mixed $default = false,
        mixed $context = null,
    ): FlagDetails {
        return $this->flags($name)->flagDetails(...func_get_args());
    }

    /** @internal Keeps reads at the revision of the next one, until follow(). */
    public function hold(): void
    {
        $this->holding = true;
    }

    /** @internal */
    public function isHolding(): bool
    {
        return $this->holding;
    }

    /** @internal Drops the view, and the names that were read from it. */
    public function follow(): void
    {
        $this->holding = false;
        $this->view = null;
        $this->log?->clear();
    }

    private function flags(string $name): ReaderInterface
    {
        try {
            return $this->reader("flags/$name");
        } catch (ExceptionInterface) {
            // The client knows which failures give the default, and which ones throw.
            return ($this->client)();
        }
    }

    private function reader(?string $name): ReaderInterface
    {
        $reader = $this->holding ? $this->view ??= ($this->client)()->view() : ($this->client)();
        $this->log?->add($name, $reader->revision());

        return $reader;
    }
}
