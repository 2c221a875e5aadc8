<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony;

/** The factories of `framework.lock` and the semaphores, across two hosts. */
final class HostsTest extends HostsTestCase
{
    public function testALockExcludesTheOtherHostUntilItsHolderIsKilled(): void
    {
        [$a, $b] = self::shops();
        $holder = $a->start('
            $lock = $container->get("locks")->createLock("export");
            echo "held=", json_encode($lock->acquire()), "\n";
            fgets(STDIN);
        ');
        $holder->waitFor('held=true');
        $waiter = $b->start('
            $lock = $container->get("locks")->createLock("export");
            echo "tried=", json_encode([$lock->acquire(), $lock->acquireRead()]), "\n";
            return $lock->acquire(blocking: true);
        ');
        $waiter->waitFor('tried=[false,false]');
        $holder->stop(SIGKILL);
        $this->assertSame([true], Shop::reports($waiter->succeed(), 'result'));
    }

    public function testAReaderIsPromotedWhenTheOtherHostLeavesAndIsDemotedAgain(): void
    {
        [$a, $b] = self::shops();
        $reader = $a->start('
            $lock = $container->get("locks")->createLock("catalogue");
            echo "read=", json_encode($lock->acquireRead()), "\n";
            fgets(STDIN);
        ');
        $reader->waitFor('read=true');
        $writer = $b->start('
            $lock = $container->get("locks")->createLock("catalogue");
            echo "tried=", json_encode([$lock->acquireRead(), $lock->acquire(), $lock->isAcquired()]), "\n";
            echo "promoted=", json_encode($lock->acquire(blocking: true)), "\n";
            fgets(STDIN);
            echo "demoted=", json_encode($lock->acquireRead()), "\n";
            fgets(STDIN);
        ');
        $writer->waitFor('tried=[true,false,true]');
        $reader->succeed();
        $writer->waitFor('promoted=true');
        $try = '
            $lock = $container->get("locks")->createLock("catalogue");
            return [$lock->acquire(), $lock->acquireRead()];
        ';
        $this->assertSame([false, false], $a->run($try));
        $writer->write("\n");
        $writer->waitFor('demoted=true');
        $this->assertSame([false, true], $a->run($try));
    }

    public function testOfTwoReadersThatWaitToWriteOneGivesWay(): void
    {
        $readers = array_map(fn (Shop $shop) => $shop->start('
            $lock = $container->get("locks")->createLock("prices");
            echo "read=", json_encode($lock->acquireRead()), "\n";
            fgets(STDIN);
            try { return $lock->acquire(blocking: true); }
            catch (Symfony\Component\Lock\Exception\LockConflictedException) { return false; }
        '), self::shops());
        array_map(fn ($reader) => $reader->waitFor('read=true'), $readers);
        array_map(fn ($reader) => $reader->write("\n"), $readers);
        $results = array_map(fn ($reader) => Shop::reports($reader->succeed(), 'result')[0], $readers);
        $this->assertEqualsCanonicalizing([false, true], $results);
    }

    public function testAWorkerOnAnotherHostReleasesASerialisedKey(): void
    {
        [$a, $b] = self::shops();
        $this->assertTrue($a->run('
            $key = new Symfony\Component\Lock\Key("invoice");
            $held = $container->get("locks.expiring")->createLockFromKey($key, 600, false)->acquire();
            $container->get("bus")->dispatch(new Task("release", $key));
            return $held;
        '));
        $try = 'return $container->get("locks.expiring")->createLock("invoice")->acquire();';
        $this->assertFalse($b->run($try));
        $output = $b->console('messenger:consume', 'orders', '--limit=1')->succeed();
        $this->assertSame([true], Shop::reports($output, 'release'));
        $this->assertTrue($a->run($try));
    }

    public function testContendersOnTwoHostsNeverExceedASemaphore(): void
    {
        // Each keeps what it gets, so the weights that were admitted are all held at the end.
        $code = '
            echo "ready\n";
            fgets(STDIN);
            $won = [];
            for ($round = 0; $round < 15; $round++) {
                $won[] = $container->get("semaphores")->createSemaphore("pool$round", 5, 2, 600, false)->acquire();
            }
            return $won;
        ';
        $contenders = array_map(fn (Shop $shop) => $shop->start($code), [...self::shops(), ...self::shops()]);
        array_map(fn ($contender) => $contender->waitFor('ready'), $contenders);
        array_map(fn ($contender) => $contender->write("\n"), $contenders);
        $won = array_map(fn ($contender) => Shop::reports($contender->succeed(), 'result')[0], $contenders);
        $this->assertSame(array_fill(0, 15, 2), array_map(fn (bool ...$round) => array_sum($round), ...$won));
        $claims = self::$cluster->a->client('/shop/prod.state/');
        $claims->sync();
        $this->assertCount(30, $claims->all('symfony/semaphores/'), 'A refused caller leaves no claim.');
    }

    public function testOtherSchemesStayWithSymfonyAndAWrongDsnIsExplained(): void
    {
        [$shop] = self::shops(['LOCK_DSN' => 'cfgstore://user:secret@host']);
        [$held, $message] = $shop->run('
            $held = $container->get("locks.memory")->createLock("a")->acquire();
            try { $container->get("locks"); }
            catch (InvalidArgumentException $error) { return [$held, $error->getMessage()]; }
        ');
        $this->assertTrue($held);
        $this->assertStringContainsString('"cfgstore://" or "cfgstore://expiring"', $message);
        $this->assertStringNotContainsString('secret', $message);
    }
}
