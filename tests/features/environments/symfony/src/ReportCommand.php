<?php

namespace App;

use Symfony\Component\Console\Attribute\AsCommand;
use Symfony\Component\Console\Command\Command;

#[AsCommand('shop:report')]
final class ReportCommand extends Command
{
    public function __construct(Shop $shop)
    {
        parent::__construct();
        $this->setCode(fn ($input, $output) => $output->writeln($shop->report()));
    }
}
