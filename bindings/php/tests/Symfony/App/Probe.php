<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony\App;

use Cfgstore\ClientInterface;
use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\ReaderInterface;
use Symfony\Component\HttpFoundation\JsonResponse;
use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\HttpKernel\HttpKernelInterface;
use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\LockInterface;
use Symfony\Component\Messenger\Envelope;
use Symfony\Component\Messenger\MessageBusInterface;
use Symfony\Component\Messenger\Stamp\ReceivedStamp;

/** Actions that run as a page or as a message, and report what they read. */
final class Probe
{
    private ?LockInterface $forgotten = null;

    public function __construct(
        private readonly ReaderInterface $config,
        private readonly ClientInterface $client,
        private readonly LockFactory $locks,
        private readonly LockFactory $expiringLockFactory,
        private readonly MessageBusInterface $bus,
        private readonly HttpKernelInterface $kernel,
    ) {
    }

    public function page(string $action): JsonResponse
    {
        return new JsonResponse($this->$action());
    }

    public function __invoke(Task $task): void
    {
        $result = $this->{$task->action}($task);
        echo "$task->action=", json_encode($result), "\n";
    }

    private function read(): int
    {
        return $this->config->getInt('n');
    }

    /** Reads, and waits until the test has changed the store. */
    private function pause(): array
    {
        $first = $this->read();
        echo "paused\n";
        fgets(STDIN);

        return [$first, $this->read(), $this->client->get('n'), ...$this->disturb()];
    }

    /** Reads after each thing that could move the revision or end the unit. */
    private function disturb(): array
    {
        $seen = [$this->read()];
        $this->client->put('n', $seen[0] + 100);
        $seen[] = $this->read();
        $this->forget();
        $seen[] = $this->read();
        $this->bus->dispatch(new Envelope(new Batched(), [new ReceivedStamp('sync')]));
        foreach ([HttpKernelInterface::SUB_REQUEST, HttpKernelInterface::MAIN_REQUEST] as $type) {
            $response = $this->kernel->handle($request = Request::create('/probe/read'), $type);
            $seen[] = json_decode($response->getContent());
        }
        $this->kernel->terminate($request, $response);

        return [...$seen, $this->read(), $this->holds()];
    }

    private function forget(): bool
    {
        $this->forgotten = $this->locks->createLock('forgotten');

        return $this->forgotten->acquire();
    }

    /** Takes a lock of cfgstore and drops it. Returns whether the lock has outlasted its object. */
    private function drop(): bool
    {
        $this->client->lock('dropped');
        try {
            $this->client->lock('dropped');
        } catch (InvalidArgumentException) {
            return true;
        }

        return false;
    }

    private function holds(): bool
    {
        return $this->forgotten->isAcquired();
    }

    private function fail(): never
    {
        $this->read();
        $this->forget();
        $this->client->put('n', -1);
        throw new \RuntimeException('The action fails.');
    }

    private function refuse(): never
    {
        throw new \RuntimeException('The action fails.');
    }

    private function release(Task $task): bool
    {
        $lock = $this->expiringLockFactory->createLockFromKey($task->key);
        $held = $lock->isAcquired();
        $lock->release();

        return $held;
    }

    private function secrets(): bool
    {
        $this->config->get('database.password');
        $this->config->get('database.password');
        $this->config->get('<script>x</script>', 'a-secret-default');
        $this->config->tree('payment/');

        return true;
    }

    private function many(): bool
    {
        return array_filter(range(1, 1005), fn (int $number) => $this->config->has("key$number")) === [];
    }
}
