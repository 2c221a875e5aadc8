<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Exception\LockBusyException;
use Cfgstore\Fake\FakeClient;
use PHPUnit\Framework\TestCase;

/** The fake's refusal of a lock names the holder. */
final class FakeHolderTest extends TestCase
{
    public function testEveryKindOfRefusalNamesThisProcess(): void
    {
        $fake = new FakeClient();
        $before = microtime(true);
        $held = [$fake->lock('a'), $fake->readLock('b'), $fake->readLock('b'), $fake->semaphore('c', 1)];

        $calls = [
            fn () => $fake->lock('a'),
            fn () => $fake->writeLock('b'),
            fn () => $fake->semaphore('c', 1),
            fn () => $held[1]->upgrade(),
        ];
        foreach (array_map($this->refusal(...), $calls) as $busy) {
            $this->assertSame([gethostname(), getmypid()], [$busy->holderHost, $busy->holderPid]);
            $this->assertSame('php-cli', $busy->holderClient);
            $this->assertGreaterThanOrEqual($before - 0.001, $busy->holderSince);
            $this->assertTrue($busy->holderIsThisProcess && $busy->isRetryable());
            $this->assertStringContainsString('; the holder is this process, pid ' . getmypid(), $busy->getMessage());
        }
    }

    public function testARefusedCallerLeavesTheLine(): void
    {
        $fake = new FakeClient();
        $held = $fake->lock('a');
        $busy = $this->refusal(fn () => $fake->lock('a'));

        $held->release();

        $this->assertTrue($fake->lock('a')->isHeld(), $busy->getMessage());
    }

    public function testAnExceptionOfTheApplicationHasNoHolder(): void
    {
        $busy = new LockBusyException('busy');

        $this->assertSame([null, null, false], [$busy->holderHost, $busy->holderPid, $busy->holderIsThisProcess]);
    }

    private function refusal(\Closure $call): LockBusyException
    {
        try {
            $call();
        } catch (LockBusyException $busy) {
            return $busy;
        }
        $this->fail('the lock was not refused');
    }
}
