<?php

namespace App;

use Symfony\Component\Console\Attribute\AsCommand;
use Symfony\Component\Console\Command\Command;
use Symfony\Component\Messenger\Attribute\AsMessageHandler;
use Symfony\Component\Messenger\MessageBusInterface;

#[AsCommand('shop:stream')]
final class StreamCommand extends Command
{
    public function __construct(private MessageBusInterface $bus, private ?string $sender)
    {
        parent::__construct();
        $this->addArgument('file')->setCode(fn ($input) => $bus->dispatch(new Step($input->getArgument('file'))));
    }

    /** Logs its number and sender, waits while FILE.hold exists, and queues the next step unless FILE.end exists. */
    #[AsMessageHandler]
    public function handle(Step $step): void
    {
        file_put_contents($step->file, "$step->number $this->sender\n", FILE_APPEND);
        do {
            usleep(100_000);
        } while (file_exists("$step->file.hold"));
        if (file_exists("$step->file.end")) {
            file_put_contents($step->file, "end\n", FILE_APPEND);
        } else {
            $this->bus->dispatch(new Step($step->file, $step->number + 1));
        }
    }
}
