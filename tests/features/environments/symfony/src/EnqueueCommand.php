<?php

namespace App;

use Symfony\Component\Console\Attribute\AsCommand;
use Symfony\Component\Console\Command\Command;
use Symfony\Component\Messenger\MessageBusInterface;

#[AsCommand('shop:enqueue')]
final class EnqueueCommand extends Command
{
    public function __construct(MessageBusInterface $bus)
    {
        parent::__construct();
        $this->addArgument('file')->setCode(fn ($input) => $bus->dispatch(new Job($input->getArgument('file'))));
    }
}
