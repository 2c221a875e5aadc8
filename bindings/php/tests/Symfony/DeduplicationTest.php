<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony;

use Symfony\Component\Messenger\Stamp\DeduplicateStamp;

require_once 'Symfony/Component/Messenger/autoload.php';

// Messenger deduplicates from Symfony 7.3. HostsTest passes a Key to a worker in every version.
if (class_exists(DeduplicateStamp::class)) {
    final class DeduplicationTest extends HostsTestCase
    {
        public function testAMessageThatTwoHostsDispatchRunsOnce(): void
        {
            Shop::fill(self::$cluster->b);
            [$a, $b] = self::shops(['LOCK_DSN' => 'cfgstore://expiring']);
            $dispatch = '
                $stamp = new Symfony\Component\Messenger\Stamp\DeduplicateStamp("report");
                $container->get("bus")->dispatch(new Task("read"), [$stamp]);
                return $container->get("cfgstore.state")->countJobs("orders");
            ';
            $this->assertSame([1, 1], [$a->run($dispatch), $b->run($dispatch)]);
            $output = $b->console('messenger:consume', 'orders', '--limit=1')->succeed();
            $this->assertSame([1], Shop::reports($output, 'read'));
            $this->assertSame(1, $a->run($dispatch), 'The worker has released the lock.');
        }
    }
}
