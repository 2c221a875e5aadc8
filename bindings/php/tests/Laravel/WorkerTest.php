<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Laravel;

final class WorkerTest extends ShopTestCase
{
    public function testAJobSeesOneRevisionAndTheNextJobTheNewOne(): void
    {
        $this->store->put('/shop/prod/shop/n', 1);
        $this->store->put('/shop/prod/other/n', 1);
        $this->shop->artisan('config:cache');
        $this->shop->run('foreach (["slow", "next", "fail", "lock"] as $name) dispatch(new App\ProbeJob($name));');
        $worker = $this->shop->start('queue:work', '--stop-when-empty', '--sleep=0', '--timeout=0', '--quiet');
        $worker->waitFor('slow begins 1');
        $this->store->put('/shop/prod/shop/n', 2);
        $this->store->put('/shop/prod/other/n', 2);
        $worker->write("\n");
        $this->assertSame([
            'slow begins 1', 'inner begins 1', 'after 1', 'slow ends 1 1', 'after 1',
            'next begins 2', 'after 2', 'fail begins 2', 'lock begins 3', 'lock was free', 'after 3',
        ], explode("\n", trim($worker->succeed())));
    }

    /**
     * @testWith [""]
     *           ["CFGSTORE_FAKE=true"]
     */
    public function testALockThatAJobDropsEndsWithTheJob(string $setting): void
    {
        $shop = new Shop($this->store->env(), "CFGSTORE_PREFIX=/shop/prod/\n$setting");
        $shop->run('foreach (["drop", "drop", "lock"] as $name) dispatch(new App\ProbeJob($name));');
        $output = $shop->artisan('queue:work', '--stop-when-empty', '--sleep=0', '--timeout=0', '--quiet');
        $reports = array_values(preg_grep('/^lock (is|was)/', explode("\n", $output)));
        $this->assertSame(['lock is still held', 'lock is still held', 'lock was free'], $reports);
    }

    public function testASynchronousJobLeavesTheUnitOfItsCommandAlone(): void
    {
        $this->assertSame([true, 2], $this->shop->run('
            Cfgstore::beginRequest();
            $lock = Cfgstore::lock("command");
            ob_start();
            dispatch(new App\ProbeJob("inner"))->onConnection("sync");
            ob_end_clean();
            config("shop.n");
            Cfgstore::put("shop/n", 2);
            return [$lock->isHeld(), config("shop.n")];'));
    }

    public function testAJobCanWaitForACachedValueAndKeepsItsConfiguration(): void
    {
        $this->store->put('/shop/prod/shop/n', 1);
        $this->store->put('/shop/prod/other/n', 1);
        $this->shop->run('dispatch(new App\ProbeJob("poll"));');
        $worker = $this->shop->start('queue:work', '--once', '--timeout=0', '--quiet');
        $worker->waitFor('poll begins 1');
        $this->store->put('/shop/prod/other/n', 2);
        $this->shop->run('Cache::store("cfgstore")->put("done", true, 600);');
        $worker->waitFor('poll ends');
        $this->assertStringContainsString('poll ends 1', $worker->succeed());
    }

    /** Octane is not in Debian. This dispatches its events by name, and clones the repository as it does. */
    public function testTheEventsOfOctaneBeginAndEndAUnit(): void
    {
        $this->assertSame([[0, 0, 1], [1, 1, 2], [2, 2, 3], [3, 3, 4]], $this->shop->run('
            $send = fn (string $name) => event("Laravel\\\\Octane\\\\Events\\\\$name", [new stdClass()]);
            $original = config();
            Cfgstore::put("n", 0);
            $units = [
                ["RequestReceived", "RequestTerminated"], ["TaskReceived", "TaskTerminated"],
                ["TickReceived", "TickTerminated"], ["RequestReceived", "WorkerErrorOccurred"],
            ];
            foreach ($units as $i => [$begin, $end]) {
                $send($begin);
                app()->instance("config", clone $original);
                $seen[$i][] = config("n");
                Cfgstore::put("n", $i + 1);
                $seen[$i][] = $original->get("n");
                $send($end);
                $seen[$i][] = config("n");
            }
            return $seen;'));
    }

    public function testEachUnitDrawsALotAndReportsItsResult(): void
    {
        $this->store->put('/shop/prod/shop/n', 1);
        $release = $this->store->release('/shop/prod/shop/n', 2, '50%');
        [$units, $own, $after] = $this->shop->run('
            $send = fn (string $name) => event("Laravel\\\\Octane\\\\Events\\\\$name", [new stdClass()]);
            for ($i = 0; $i < 50; $i++) {
                $send("TaskReceived");
                $units[config("shop.n") . Cfgstore::get("shop/n")] = true;
                $send($i === 0 ? "WorkerErrorOccurred" : "TaskTerminated");
            }
            for ($i = 0; $i < 50; $i++) {
                Cfgstore::beginRequest();
                $own[config("shop.n") . Cfgstore::get("shop/n")] = true;
                Cfgstore::endRequest();
                $after[config("shop.n")] = true;
            }
            return array_map(array_keys(...), [$units, $own, $after]);');
        $this->assertEqualsCanonicalizing([[11, 22], [11, 22], [1]], [$units, $own, $after]);
        $this->assertSame(1, $this->store->failures($release, requests: 100));
    }

    public function testMemoryIsFlatOverManyUnits(): void
    {
        $this->store->put('/shop/prod/shop/n', 1);
        $this->assertLessThan(16_384, $this->shop->run('
            $original = config();
            for ($i = 0; $i < 21_000; $i++) {
                $i === 1000 && $before = memory_get_usage();
                event("Laravel\\\\Octane\\\\Events\\\\TickReceived", [new stdClass()]);
                (clone $original)->get("shop.n");
                event("Laravel\\\\Octane\\\\Events\\\\TickTerminated", [new stdClass()]);
            }
            return memory_get_usage() - $before;'));
    }
}
