<?php

declare(strict_types=1);

namespace Cfgstore\Fake\Internal;

use Cfgstore\Exception\LockBusyException;

/**
 * The process behind a caller in a Line, which a refusal names.
 *
 * @internal
 */
final class Holder
{
    private function __construct(
        private readonly string $host,
        private readonly int $pid,
        private readonly string $client,
        private readonly float $since,
    ) {
    }

    /** Describes this process as a caller that asks for a lock now. */
    public static function current(): self
    {
        $client = (string) ini_get('cfgstore.client_name');
        return new self(
            self::harmless((string) gethostname(), 64),
            (int) getmypid(),
            self::harmless($client === '' ? 'php-' . PHP_SAPI : $client, 128),
            round(microtime(true), 3),
        );
    }

    /**
     * Creates the exception for a refused lock. It names this process if that is a holder, and else the first.
     *
     * @param list<self> $holders
     */
    public static function refusal(string $message, array $holders): LockBusyException
    {
        $own = array_filter($holders, static fn (self $holder): bool => $holder->isThisProcess());
        $holder = array_values($own)[0] ?? $holders[0] ?? null;

        $busy = $holder === null ? new LockBusyException($message) : $holder->namedAfter($message);
        Make::retryable($busy);
        return $busy;
    }

    private function namedAfter(string $message): LockBusyException
    {
        $message .= sprintf(
            '; the holder is %s %d ("%s") on host "%s", since %s',
            $this->isThisProcess() ? 'this process, pid' : 'process',
            $this->pid,
            addcslashes($this->client, '"\\'),
            addcslashes($this->host, '"\\'),
            gmdate('Y-m-d\TH:i:s\Z', (int) $this->since),
        );
        if ($this->isThisProcess()) {
            $message .= '; locks are not reentrant, so release the earlier one first';
        }

        $busy = new LockBusyException($message);
        $busy->holderHost = $this->host;
        $busy->holderPid = $this->pid;
        $busy->holderClient = $this->client;
        $busy->holderSince = $this->since;
        $busy->holderIsThisProcess = $this->isThisProcess();
        return $busy;
    }

    public function isThisProcess(): bool
    {
        return $this->pid === getmypid() && $this->host === self::harmless((string) gethostname(), 64);
    }

    private static function harmless(string $text, int $maxBytes): string
    {
        return (string) preg_replace('/[^ -~]/', '?', substr($text, 0, $maxBytes));
    }
}
