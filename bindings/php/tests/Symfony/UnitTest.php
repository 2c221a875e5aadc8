<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony;

use Cfgstore\Tests\Support\Php;
use Cfgstore\Tests\Support\Scratch;

/** One revision for each request and message. */
final class UnitTest extends ShopTestCase
{
    /** What Probe::disturb() returns if its unit began with n = 1: no other value, and the lock is still held. */
    private const UNDISTURBED = [1, 1, 1, 1, 1, 1, true];

    public function testARequestOfPhpFpmSeesOneRevision(): void
    {
        $fpm = $this->shop->fpm();
        $this->assertSame(self::UNDISTURBED, $fpm->request(Shop::MAIN, '/probe/disturb')->json());
        $this->assertSame(101, $fpm->request(Shop::MAIN, '/probe/read')->json());
    }

    public function testARequestOfAWorkerRuntimeSeesOneRevisionAndLosesItsLocks(): void
    {
        $this->assertSame([self::UNDISTURBED, false, 101, null, false, -1], $this->shop->run('
            $actions = ["disturb", "holds", "read", "fail", "holds", "read"];
            return array_map(fn ($action) => $page("/probe/$action"), $actions);
        '));
    }

    public function testARequestThatWasNotTerminatedDoesNotHoldBackTheNext(): void
    {
        $this->assertSame([false, -1], $this->shop->run('
            try { $kernel->handle(Request::create("/probe/fail"), catch: false); } catch (RuntimeException) {}
            return [$page("/probe/holds"), $page("/probe/read")];
        '));
    }

    public function testReadsOutsideAUnitFollowTheStore(): void
    {
        $command = $this->shop->start('
            $page("/probe/read");
            $config = $container->get("cfgstore.config");
            echo "paused at {$config->get("n")}\n";
            fgets(STDIN);
            return Cfgstore\Tests\Support\Wait::until("the change", fn () => $config->get("n") === 2);
        ');
        $command->waitFor('paused at 1');
        self::$host->put('/shop/prod/n', 2);
        $this->assertSame([true], Shop::reports($command->succeed(), 'result'));
    }

    public function testARequestReadsTheCandidateOfARelease(): void
    {
        $release = self::$host->release('/shop/prod/n', 2, '100%');
        try {
            $this->assertSame([2, 1, true], $this->shop->run('
                $config = $container->get("cfgstore.config");
                return [$page("/probe/read"), $config->get("n"), $config->cacheKey() === (string) $config->revision()];
            '));
            $this->assertSame(0, self::$host->failures($release, requests: 1));
        } finally {
            self::$host->client()->changeSet($release)->withdraw();
        }
    }

    public function testVariablesAreReadAgainWhereSymfonyAllowsIt(): void
    {
        [$major, $before, $after] = $this->shop->run('
            $before = $container->get("variables")["slash"];
            $container->get("cfgstore.client")->put("payment/limits", ["max" => 900]);
            $kernel->handle(Request::create("/plain"));
            return [Kernel::MAJOR_VERSION, $before, $container->get("variables")["slash"]];
        ');
        $this->assertSame([500, $major >= 7 ? 900 : 500], [$before, $after]);
    }

    public function testAMessageSeesOneRevisionAndTheNextSeesTheNewOne(): void
    {
        $this->shop->run('
            foreach (["pause", "holds", "read", "fail", "holds", "read"] as $action) {
                $container->get("bus")->dispatch(new Task($action));
            }
        ');
        $worker = $this->shop->console('messenger:consume', 'orders', '--limit=6');
        $worker->waitFor('paused');
        self::$host->put('/shop/prod/n', 2);
        $output = $worker->succeed();
        $this->assertSame([[1, 1, 1, ...self::UNDISTURBED]], Shop::reports($output, 'pause'));
        $this->assertSame([101, -1], Shop::reports($output, 'read'));
        $this->assertSame([false, false], Shop::reports($output, 'holds'));
    }

    /**
     * @testWith [false]
     *           [true]
     */
    public function testALockThatAHandlerDropsEndsWithItsMessage(bool $isFake): void
    {
        self::$host->cfgctl('export', '--prefix', '/shop/prod/', '--output', $values = Scratch::folder());
        $shop = $this->shopWith($isFake ? ['CFGSTORE_FAKE' => $values] + Php::withoutExtension() : []);
        $shop->run('array_map($container->get("bus")->dispatch(...), [new Task("drop"), new Task("drop")]);');
        $output = $shop->console('messenger:consume', 'orders', '--limit=2')->succeed();
        $this->assertSame([true, true], Shop::reports($output, 'drop'));
    }

    public function testEachUnitIsReportedOnceWithItsOutcome(): void
    {
        $this->assertSame('begin ok begin failed begin ok begin failed begin ok', $this->shop->run('
            set_include_path(get_include_path() . ":" . DEFAULT_INCLUDE_PATH);
            require "PHPUnit/Autoload.php";
            $calls = [];
            $fake = new Cfgstore\Fake\FakeClient(["n" => 1]);
            $client = (new PHPUnit\Framework\MockObject\Generator())->getMock(Cfgstore\ClientInterface::class);
            $client->method("view")->willReturn($fake->view());
            $client->method("beginRequest")->willReturnCallback(function () use (&$calls) { $calls[] = "begin"; });
            $client->method("endRequest")->willReturnCallback(function ($failed) use (&$calls) {
                $calls[] = $failed ? "failed" : "ok";
            });
            $container->set("cfgstore.client", $client);
            $page("/probe/read");
            $page("/probe/refuse");
            foreach (["read", "refuse", "read"] as $action) {
                $container->get("bus")->dispatch(new Task($action));
            }
            $console = new Symfony\Bundle\FrameworkBundle\Console\Application($kernel);
            $console->setAutoExit(false);
            $console->run(new Symfony\Component\Console\Input\StringInput("messenger:consume orders --limit=3"));
            return implode(" ", $calls);
        '));
    }

    public function testABatchSeesOneRevision(): void
    {
        $this->shop->run('$container->get("bus")->dispatch(new Batched());');
        $output = $this->shop->console('messenger:consume', 'orders', '--limit=1')->succeed();
        $this->assertSame([[1, 1]], Shop::reports($output, 'batch'));
    }

    public function testAWorkersMemoryIsFlat(): void
    {
        $this->assertSame(0, $this->shop->run('
            $serve = function () use ($page) {
                for ($request = 0; $request < 500; $request++) {
                    $page("/probe/read");
                }
                gc_collect_cycles();
                return memory_get_usage();
            };
            $serve();
            return intdiv($serve() - $serve(), 4096);
        '));
    }

    public function testARequestInsideACommandEndsWithoutBeingTerminated(): void
    {
        $this->assertSame([1, 2, true, true], $this->shop->run('
            $console = new Symfony\Bundle\FrameworkBundle\Console\Application($kernel);
            $console->setAutoExit(false);
            $console->register("render")->setCode(function () use ($kernel, $container, &$seen): int {
                $render = fn (string $action) => json_decode(
                    $kernel->handle(Request::create("/probe/$action"))->getContent(),
                );
                $seen = [$render("read")];
                $container->get("cfgstore.client")->put("n", 2);
                $seen[] = $container->get("cfgstore.config")->get("n");
                ($lock = $container->get("locks")->createLock("command"))->acquire();
                $seen[] = $render("disturb") === [2, 2, 2, 2, 2, 2, true];
                $seen[] = $lock->isAcquired();
                return 0;
            });
            $console->run(new Symfony\Component\Console\Input\StringInput("render"));
            return $seen;
        '));
    }
}
