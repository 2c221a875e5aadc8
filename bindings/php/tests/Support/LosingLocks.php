<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Support;

use Cfgstore\ClientInterface;
use Cfgstore\Connection;
use Cfgstore\Exception\LockLostException;

/** For tests that run with the extension and with the fake, and that take locks away from their holder. */
trait LosingLocks
{
    private ?Store $host = null;
    private array $options;
    private ClientInterface $client;

    public static function clients(): array
    {
        return ['extension' => [false], 'fake' => [true]];
    }

    protected function tearDown(): void
    {
        // The locks that a test has dropped must not reach the next one.
        $this->client->endRequest();
        $this->host?->stop();
    }

    private function open(bool $isFake): ClientInterface
    {
        $this->host = $isFake ? null : new Store();
        $this->options = $isFake
            ? ['prefix' => '/shop/', 'fake' => [], 'fake_file' => Scratch::folder() . '/state']
            : ['prefix' => '/shop/', 'endpoints' => $this->host->socket()];
        $this->client = Connection::state($this->options);
        $this->client->beginRequest();
        return $this->client;
    }

    private function loseLocks(): void
    {
        if ($this->host === null) {
            array_map(unlink(...), glob("{$this->options['fake_file']}.caller*"));
            // Another user of the file finds that the callers have gone.
            Connection::state($this->options)->sync();
            return;
        }
        foreach (json_decode($this->host->cfgctl('--json', 'locks'))->locks as $lock) {
            foreach ($lock->holders as $holder) {
                $this->host->cfgctl('lease', 'revoke', $holder->lease);
            }
        }
    }

    private function isFenced(): bool
    {
        try {
            $this->client->put('probe', 1);
            return false;
        } catch (LockLostException) {
            return true;
        }
    }
}
