<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Package;

use Cfgstore\Cache\SimpleCache;
use Cfgstore\Exception\LockLostException;
use Cfgstore\OwnedLock;
use Cfgstore\Tests\Support\LosingLocks;
use PHPUnit\Framework\TestCase;

/** The rules of locks that only PHP has. The conformance table has the others. */
final class FenceTest extends TestCase
{
    use LosingLocks;

    /** @dataProvider clients */
    public function testALockInAConditionProtectsItsBlock(bool $isFake): void
    {
        $client = $this->open($isFake);
        $this->assertTrue((bool) $client->lock('export'));

        $this->assertSame('InvalidArgumentException', Outcome::of(fn () => $client->withLock('export', fn () => 1)));
        $other = new \Fiber(fn () => Outcome::of(fn () => $client->lock('export', wait: INF)));
        $other->start();
        $this->assertSame('LockBusyException', $other->getReturn());
    }

    /** @dataProvider clients */
    public function testAFibersLockFencesTheFibersThatItRunsAndNoOthers(bool $isFake): void
    {
        $client = $this->open($isFake);
        $inFiber = function (): bool {
            ($fiber = new \Fiber($this->isFenced(...)))->start();
            return $fiber->getReturn();
        };
        $holder = new \Fiber(function () use ($client, $inFiber): array {
            $lock = $client->lock('export', ttl: 3600);
            \Fiber::suspend();
            return [$this->isFenced(), $inFiber(), Outcome::of($lock->release(...)), $this->isFenced()];
        });
        $holder->start();
        $this->loseLocks();

        $this->assertSame([false, false], [$this->isFenced(), $inFiber()]);
        $holder->resume();
        $this->assertSame([true, true, 'LockLostException', false], $holder->getReturn());
    }

    /** @dataProvider clients */
    public function testTheLockOfAFiberThatEndsPassesToTheMainCode(bool $isFake): void
    {
        $client = $this->open($isFake);
        ($taker = new \Fiber(fn () => $client->lock('export', ttl: 3600)))->start();
        $this->loseLocks();
        $this->assertTrue($this->isFenced());
        Outcome::of($taker->getReturn()->release(...));
        $this->assertFalse($this->isFenced());

        (new \Fiber(fn () => (bool) $client->lock('import')))->start();
        $this->assertSame('InvalidArgumentException', Outcome::of(fn () => $client->lock('import')));
    }

    /** @dataProvider clients */
    public function testAUnitOfWorkTakesALockAgainThatWasLostBeforeIt(bool $isFake): void
    {
        $client = $this->open($isFake);
        $client->endRequest();
        $lock = $client->lock('export', ttl: 3600);
        $this->loseLocks();
        $client->beginRequest();
        $this->assertTrue($this->isFenced());
        $lock = $client->lock('export', wait: 60);
        $this->assertFalse($this->isFenced());
        $client->endRequest();
        $this->assertFalse($this->isFenced());
    }

    /** @dataProvider clients */
    public function testAnUpgradeDoesNotWaitForItsOwnProcess(bool $isFake): void
    {
        $client = $this->open($isFake);
        $readers = [$client->readLock('catalog'), $client->readLock('catalog')];

        $this->assertSame('LockBusyException', Outcome::of(fn () => $readers[0]->upgrade(INF)));
        $this->assertTrue($readers[0]->isHeld());
    }

    /** @dataProvider clients */
    public function testAGeneratorIsRefusedAsTheResultOfABlock(bool $isFake): void
    {
        $client = $this->open($isFake);
        $rows = fn () => yield 1;
        try {
            $client->withLock('export', fn () => $rows());
            $this->fail('The body would run after the release.');
        } catch (\TypeError) {
            $this->assertTrue($client->lock('export')->isHeld());
        }
    }

    /** @dataProvider clients */
    public function testTheExceptionOfABlockWinsOverTheLossOfItsLock(bool $isFake): void
    {
        try {
            $this->open($isFake)->withLock('export', function (): never {
                $this->loseLocks();
                throw new \DomainException();
            });
        } catch (\DomainException $failure) {
            $this->assertInstanceOf(LockLostException::class, $failure->getPrevious());
        }
    }

    /** @dataProvider clients */
    public function testTheWritesOfAdaptersAreNotFenced(bool $isFake): void
    {
        require_once '/usr/share/php/Psr/SimpleCache/autoload.php';
        $client = $this->open($isFake);
        $client->lock('export', ttl: 3600);
        $this->loseLocks();
        [$cache, $owned] = [new SimpleCache($client), new OwnedLock($client, 'owned')];

        $this->assertSame([true, true, true], [$cache->set('a', 1), $cache->delete('a'), $cache->clear()]);
        $this->assertTrue($owned->acquire('me', 60) && $owned->prolong('me', 60) && $owned->release('me'));
        $this->assertTrue($this->isFenced());
    }
}
