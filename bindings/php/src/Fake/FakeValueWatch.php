<?php

declare(strict_types=1);

namespace Cfgstore\Fake;

use Cfgstore\Exception\ExceptionInterface;
use Cfgstore\Exception\UnsupportedException;
use Cfgstore\Fake\Internal\Check;
use Cfgstore\Fake\Internal\Layers;
use Cfgstore\Fake\Internal\State;
use Cfgstore\Missing;
use Cfgstore\ValueWatchInterface;

/** See Cfgstore\ValueWatch. */
final class FakeValueWatch implements ValueWatchInterface
{
    /** How often a wait runs the signal handlers, and looks whether one has closed the watch. */
    private const SIGNAL_SECONDS = 0.05;

    /** @var array{mixed}|ExceptionInterface|null The last value or error that a loop or poll() has reported. */
    private array|ExceptionInterface|null $reported = null;
    private int $revision = 0;
    /** Whether the next value() returns what poll() has just reported. */
    private bool $isPolled = false;
    /** @var array{mixed}|null The value of the loop's present turn. */
    private ?array $turn = null;
    private bool $isClosed = false;
    private float $deadline = 0.0;

    /** @internal */
    public function __construct(
        private readonly Store $store,
        private readonly Layers $layers,
        private readonly string $name,
        #[\SensitiveParameter] private readonly mixed $default,
        private readonly float $timeout,
    ) {
        Check::key('', $name);
        Check::wait($timeout);
    }

    public function poll(float $timeout = 0.0): bool
    {
        return $this->isPolled = $this->await($timeout);
    }

    public function value(): mixed
    {
        $outcome = $this->reported;
        if ($outcome === null || !($this->isPolled || $this->isClosed)) {
            $outcome = $this->store->access($this->read(...));
        }
        $this->isPolled = false;

        // The caller now has this value, and must also hear of a return to the reported one.
        if (!$this->isReported($outcome)) {
            $this->reported = null;
        }
        return is_array($outcome) ? $outcome[0] : throw $outcome;
    }

    public function close(): void
    {
        $this->isClosed = true;
    }

    public function stream(): never
    {
        throw new UnsupportedException('the fake store has no stream to wait for; call poll() from a timer');
    }

    public function rewind(): void
    {
        $this->deadline = hrtime(true) / 1e9 + $this->timeout;
        $this->advance();
    }

    public function next(): void
    {
        if (hrtime(true) / 1e9 < $this->deadline) {
            self::runSignalHandlers();
            $this->advance();
        } else {
            $this->turn = null;
        }
    }

    public function valid(): bool
    {
        return $this->turn !== null;
    }

    public function current(): mixed
    {
        return $this->turn[0] ?? null;
    }

    public function key(): ?int
    {
        return $this->turn === null ? null : $this->revision;
    }

    private function advance(): void
    {
        $this->turn = null;
        $this->isPolled = false;
        if ($this->await(max(0.0, $this->deadline - hrtime(true) / 1e9)) && $this->reported !== null) {
            $this->turn = is_array($this->reported) ? $this->reported : throw $this->reported;
        }
    }

    /** Waits for a value that has not been reported, and returns whether there is one. */
    private function await(float $seconds): bool
    {
        $deadline = hrtime(true) / 1e9 + Check::wait($seconds);
        while (!$this->isClosed) {
            $left = max(0.0, $deadline - hrtime(true) / 1e9);
            if ($this->store->await(min($left, self::SIGNAL_SECONDS), $this->takeNews(...))) {
                return true;
            }
            if ($left === 0.0) {
                break;
            }
            self::runSignalHandlers();
        }
        return false;
    }

    private static function runSignalHandlers(): void
    {
        if (function_exists('pcntl_signal_dispatch')) {
            pcntl_signal_dispatch();
        }
    }

    private function takeNews(State $state): bool
    {
        $outcome = $this->read($state);
        if ($this->isReported($outcome)) {
            return false;
        }
        [$this->reported, $this->revision] = [$outcome, $state->revision];
        return true;
    }

    /** @return array{mixed}|ExceptionInterface */
    private function read(State $state): array|ExceptionInterface
    {
        $view = new FakeView($state, $this->layers);
        try {
            if (str_ends_with($this->name, '/')) {
                return [$view->tree($this->name)];
            }
            if ($this->default === Missing::Throws) {
                return [$view->get($this->name)];
            }
            return [$view->get($this->name, $this->default)];
        } catch (ExceptionInterface $error) {
            return $error;
        }
    }

    /** @param array{mixed}|ExceptionInterface $outcome */
    private function isReported(#[\SensitiveParameter] array|ExceptionInterface $outcome): bool
    {
        if (is_array($outcome)) {
            return $outcome === $this->reported;
        }
        return $this->reported instanceof $outcome;
    }
}
