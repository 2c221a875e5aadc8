<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Laravel;

use Cfgstore\Laravel\Cache\Store as CacheStore;
use Cfgstore\Laravel\Maintenance\Flag;
use Cfgstore\Laravel\Source;
use Cfgstore\Tests\Support\LosingLocks;
use Illuminate\Cache\Repository;
use Illuminate\Console\Scheduling\CacheEventMutex;
use Illuminate\Console\Scheduling\CacheSchedulingMutex;
use Illuminate\Console\Scheduling\Event;
use Illuminate\Contracts\Cache\Factory;
use PHPUnit\Framework\TestCase;

/** Laravel's locks, cache and scheduler keep Laravel's rules, whatever becomes of a program's own locks. */
final class FenceTest extends TestCase
{
    use LosingLocks;

    protected function setUp(): void
    {
        require_once 'Illuminate/autoload.php';
    }

    /** @dataProvider clients */
    public function testTheCacheAndItsLocksWorkAfterAProgramHasLostALock(bool $isFake): void
    {
        $cache = $this->cacheAfterALoss($isFake);

        $this->assertTrue($cache->put('a', 1, 60) && $cache->add('b', 1, 60) && $cache->forever('c', 'text'));
        $this->assertSame([2, 3, 1], [$cache->increment('a'), $cache->increment('a'), $cache->increment('new')]);
        $this->assertTrue($cache->forget('a') && $cache->clear());
        $lock = $cache->lock('report', 60);
        $this->assertTrue($lock->get() && $lock->release());
        $this->assertTrue($cache->lock('report', 60)->get($this->isFenced(...)), 'The callback is the program.');
    }

    /** @dataProvider clients */
    public function testTheSchedulerAndMaintenanceModeWorkAfterAProgramHasLostALock(bool $isFake): void
    {
        $caches = $this->createConfiguredMock(Factory::class, ['store' => $this->cacheAfterALoss($isFake)]);
        $event = new Event($overlaps = new CacheEventMutex($caches), 'report');
        $maintenance = new Flag(new Source($this->options, held: false));

        $this->assertTrue((new CacheSchedulingMutex($caches))->create($event, new \DateTimeImmutable()));
        $this->assertSame([true, false], [$overlaps->create($event), $overlaps->create($event)]);
        $overlaps->forget($event);
        $this->assertTrue($overlaps->create($event));
        $maintenance->activate([]);
        $this->assertTrue($maintenance->active());
    }

    /** @dataProvider clients */
    public function testALockOfLaravelFencesNothingAndOutlastsItsUnit(bool $isFake): void
    {
        $client = $this->open($isFake);
        $cache = $this->cache();
        $this->assertTrue($cache->lock('taken', 3600)->get() && $cache->lock('kept', 3600)->get());
        $cache->lock('taken')->forceRelease();

        $this->assertFalse($this->isFenced());
        $client->lock('own')->release();
        $client->endRequest();
        $this->assertFalse($cache->lock('kept', 3600)->get());
    }

    private function cacheAfterALoss(bool $isFake): Repository
    {
        $this->open($isFake)->lock('export', ttl: 3600);
        $this->loseLocks();
        $this->assertTrue($this->isFenced());
        return $this->cache();
    }

    private function cache(): Repository
    {
        return new Repository(new CacheStore(new Source($this->options, held: false)));
    }
}
