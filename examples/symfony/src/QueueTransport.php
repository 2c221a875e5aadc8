<?php

declare(strict_types=1);

namespace Shop;

use Cfgstore\ClientInterface;
use Cfgstore\JobInterface;
use Symfony\Component\Messenger\Envelope;
use Symfony\Component\Messenger\Transport\Serialization\PhpSerializer;
use Symfony\Component\Messenger\Transport\Serialization\SerializerInterface;
use Symfony\Component\Messenger\Transport\TransportFactoryInterface;
use Symfony\Component\Messenger\Transport\TransportInterface;

/** A minimal transport on the store's work queue, so that the example needs no broker. Any other transport works too. */
final class QueueTransport implements TransportInterface, TransportFactoryInterface
{
    private ?JobInterface $job = null;

    public function __construct(private readonly ClientInterface $state)
    {
    }

    public function supports(string $dsn, array $options): bool
    {
        return $dsn === 'shop-queue://';
    }

    public function createTransport(string $dsn, array $options, SerializerInterface $serializer): TransportInterface
    {
        return $this;
    }

    public function send(Envelope $envelope): Envelope
    {
        $this->state->putJob('orders', (new PhpSerializer())->encode($envelope));

        return $envelope;
    }

    public function get(): iterable
    {
        $this->job = $this->state->takeJob('orders');

        return $this->job === null ? [] : [(new PhpSerializer())->decode($this->job->value())];
    }

    public function ack(Envelope $envelope): void
    {
        $this->job?->complete();
    }

    public function reject(Envelope $envelope): void
    {
        $this->job?->complete();
    }
}
