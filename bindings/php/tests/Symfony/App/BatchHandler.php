<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony\App;

use Cfgstore\ClientInterface;
use Cfgstore\ReaderInterface;
use Symfony\Component\Messenger\Handler\Acknowledger;
use Symfony\Component\Messenger\Handler\BatchHandlerInterface;
use Symfony\Component\Messenger\Handler\BatchHandlerTrait;

final class BatchHandler implements BatchHandlerInterface
{
    use BatchHandlerTrait;

    public function __construct(private readonly ReaderInterface $config, private readonly ClientInterface $client)
    {
    }

    public function __invoke(Batched $message, ?Acknowledger $ack = null): mixed
    {
        return $ack === null ? null : $this->handle($message, $ack);
    }

    private function process(array $jobs): void
    {
        $seen = [$this->config->get('n')];
        foreach ($jobs as [, $ack]) {
            $this->client->put('n', end($seen) + 1);
            $seen[] = $this->config->get('n');
            $ack->ack();
        }
        echo 'batch=', json_encode($seen), "\n";
    }
}
