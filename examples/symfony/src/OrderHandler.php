<?php

declare(strict_types=1);

namespace Shop;

use Cfgstore\ReaderInterface;
use Symfony\Component\Lock\LockFactory;

final class OrderHandler
{
    public function __construct(private readonly ReaderInterface $config, private readonly LockFactory $locks)
    {
    }

    public function __invoke(Order $order): void
    {
        // One worker of all hosts books at a time. The lock ends with its variable.
        $lock = $this->locks->createLock('ledger');
        $lock->acquire(blocking: true);

        $limit = $this->config->getInt('payment/limits.max');
        echo "order of $order->amount ", $order->amount <= $limit ? 'booked' : 'refused', ", limit $limit\n";
    }
}
