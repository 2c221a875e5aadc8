<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Support;

/** A child process. It starts at once, and is ended when the object is destroyed or the tests end. */
final class Process
{
    /** @var resource */
    private $handle;
    /** @var resource */
    private $input;
    private string $log;
    private ?int $status = null;
    public readonly int $pid;

    /** @param array<string, ?string> $env Added to this process's environment. Null removes a variable. */
    public function __construct(private array $command, array $env = [], ?string $cwd = null)
    {
        $this->log = tempnam(getenv('CFGSTORE_TEST_DIR'), 'log');
        $files = [['pipe', 'r'], ['file', $this->log, 'a'], ['redirect', 1]];
        $this->handle = proc_open($command, $files, $pipes, $cwd, array_filter($env + getenv(), 'is_string'));
        $this->input = $pipes[0];
        $this->pid = $this->poll()['pid'];
        // Destructors do not run after a fatal error.
        $self = \WeakReference::create($this);
        register_shutdown_function(static fn () => $self->get()?->stop());
    }

    public function __destruct()
    {
        $this->stop();
    }

    public function isRunning(): bool
    {
        return $this->status === null && $this->poll()['running'];
    }

    /** Returns what the process has written to stdout and stderr so far. */
    public function output(): string
    {
        return file_get_contents($this->log);
    }

    public function write(string $text): void
    {
        fwrite($this->input, $text);
    }

    /** Waits until the output contains a text, and returns the output. */
    public function waitFor(string $text): string
    {
        Wait::until("the output '$text'", fn () => str_contains($this->output(), $text) || !$this->isRunning());
        return str_contains($this->output(), $text) ? $this->output() : throw $this->failure("did not print '$text'");
    }

    /** Closes stdin, waits for the end and returns the exit status, which is 128 + the number of a fatal signal. */
    public function wait(): int
    {
        if (is_resource($this->input)) {
            fclose($this->input);
        }
        Wait::until('the end of ' . implode(' ', $this->command), fn () => !$this->isRunning());
        return $this->status;
    }

    /** Waits for the end and returns the output. Throws unless the exit status is 0. */
    public function succeed(): string
    {
        return $this->wait() === 0 ? $this->output() : throw $this->failure("exited with $this->status");
    }

    public function stop(int $signal = SIGTERM): void
    {
        if ($this->isRunning()) {
            proc_terminate($this->handle, $signal);
            try {
                $this->wait();
            } catch (\RuntimeException $timeout) {
                proc_terminate($this->handle, SIGKILL);
                throw $timeout;
            }
        }
    }

    /** PHP 8.2 reports the exit status only once. */
    private function poll(): array
    {
        $state = proc_get_status($this->handle);
        if (!$state['running']) {
            $this->status ??= $state['signaled'] ? 128 + $state['termsig'] : $state['exitcode'];
        }
        return $state;
    }

    private function failure(string $what): \RuntimeException
    {
        return new \RuntimeException(implode(' ', $this->command) . " $what:\n" . $this->output());
    }
}
