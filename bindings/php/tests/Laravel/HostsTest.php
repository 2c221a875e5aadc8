<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Laravel;

use Cfgstore\Tests\Support\Cluster;
use Cfgstore\Tests\Support\Php;
use PHPUnit\Framework\TestCase;

/** Two hosts that share only the store and the queue's database. */
final class HostsTest extends TestCase
{
    private static Cluster $cluster;
    private Shop $a;
    private Shop $b;

    public static function setUpBeforeClass(): void
    {
        self::$cluster = new Cluster();
    }

    public static function tearDownAfterClass(): void
    {
        self::$cluster->stop();
    }

    protected function setUp(): void
    {
        $settings = 'CFGSTORE_PREFIX=' . uniqid('/') . "/\nCACHE_STORE=cfgstore\nCFGSTORE_MAINTENANCE=true\n";
        $this->a = new Shop(self::$cluster->a->env(), $settings);
        $this->b = new Shop(self::$cluster->b->env(), "{$settings}DB_DATABASE={$this->a->path}/database/shop.sqlite");
    }

    protected function tearDown(): void
    {
        unset($this->a, $this->b);
    }

    public function testALockOutlivesItsProcessAndItsOwnerReleasesItElsewhere(): void
    {
        $owner = $this->a->run('$lock = Cache::lock("a.b/\xff", 3600); return $lock->get() ? $lock->owner() : "";');
        $this->assertSame([false, false, true, true, true], $this->b->run('
            $name = "a.b/\xff";
            Cache::flush();
            return [
                Cache::lock($name, 60)->get(), Cache::restoreLock($name, "other")->release(),
                Cache::restoreLock($name, "' . $owner . '")->release(), Cache::lock($name)->get(),
                Cache::lock($name)->forceRelease() ?? Cache::lock($name, 1)->get(),
            ];'));
        $this->assertSame('expired', $this->a->run('return Cache::lock("a.b/\xff")->block(100, fn () => "expired");'));
    }

    public function testClearingTheLocksSparesValuesAndOtherStores(): void
    {
        $prepare = '
            $state = app(\Cfgstore\Laravel\Source::class)->state();
            $other = new \Cfgstore\Laravel\Cache\Store(app(\Cfgstore\Laravel\Source::class), "other");';
        $this->a->run($prepare . '
            $state->put("locks/foreign/key", 1);
            return [Cache::lock("a/b", 3600)->get(), $other->lock("a/b", 3600)->get(), Cache::put("a", 1, 3600)];');
        $this->assertSame([true, false, 1, 1], $this->b->run($prepare . '
            if (interface_exists(Illuminate\Contracts\Cache\CanFlushLocks::class)) {
                Artisan::call("cache:clear --locks");
            } else {
                Cache::getStore()->flushLocks();
            }
            return [
                Cache::lock("a/b")->get(), $other->lock("a/b")->get(),
                Cache::get("a"), $state->get("locks/foreign/key"),
            ];'));
    }

    public function testTheStoreHasTheContractForClearingLocksIfLaravelHasIt(): void
    {
        $this->assertTrue($this->a->run('
            if (!interface_exists(Illuminate\Contracts\Cache\CanFlushLocks::class)) {
                eval("namespace Illuminate\\Contracts\\Cache; interface CanFlushLocks {}");
            }
            Cache::purge();
            return Cache::getStore() instanceof Illuminate\Contracts\Cache\CanFlushLocks;'));
    }

    public function testALockAndAValueCanBeProlonged(): void
    {
        $this->assertSame([true, false, true, true, false, true], $this->a->run('
            $state = app(\Cfgstore\Laravel\Source::class)->state();
            ($lock = Cache::lock("a", 600))->get();
            Cache::put("a", 1, 600);
            return [
                $lock->refresh(9000), Cache::lock("a")->refresh(5), $state->ttl("locks/a") > 600,
                Cache::getStore()->touch("a", 9000), Cache::getStore()->touch("b", 9000),
                $state->ttl("laravel-cache/a") > 600,
            ];'));
    }

    public function testAUniqueJobFromTwoHostsRunsOnce(): void
    {
        foreach ([$this->a->start('shop:report'), $this->b->start('shop:report')] as $dispatcher) {
            $dispatcher->succeed();
        }
        $work = fn () => substr_count($this->b->artisan('queue:work', '--stop-when-empty', '--sleep=0'), 'Built the');
        $this->assertSame(1, $work());
        $this->a->artisan('shop:report');
        $this->assertSame(1, $work());
    }

    public function testOnOneServer(): void
    {
        $run = fn (string $time) => '
            Illuminate\Support\Carbon::setTestNow("2030-01-01 ' . $time . '");
            ob_start();
            Artisan::call("schedule:run");
            return substr_count(ob_get_clean(), "Sent the newsletter");';
        $this->assertSame(1, $this->a->run($run('10:00')));
        $this->assertSame(0, $this->b->run($run('10:00')));
        $this->assertSame(1, $this->b->run($run('10:01')));
    }

    public function testMaintenanceModeTakesAllHostsAndWorkersDown(): void
    {
        $this->b->artisan('config:cache');
        $this->a->run('dispatch(new App\ProbeJob("slow")); dispatch(new App\ProbeJob("next"));');
        $worker = $this->b->start('queue:work', '--sleep=1', '--timeout=0', '--quiet');
        $worker->waitFor('slow begins');
        $this->a->artisan('down', '--retry=60', '--secret=open-sesame', '--render=errors::503');
        self::$cluster->sync();
        $worker->write("\n");
        $worker->waitFor('slow ends');

        foreach ([$this->a, $this->b] as $host) {
            $response = $host->get();
            $this->assertSame([503, ['60']], [$response->status, $response->headers['retry-after']]);
        }
        $this->assertStringNotContainsString('next begins', $worker->output());

        $this->b->artisan('up');
        self::$cluster->sync();
        $this->assertSame([200, 200], [$this->a->get()->status, $this->b->get()->status]);
        $worker->waitFor('next begins');
    }

    public function testTheCacheDriver(): void
    {
        $this->assertSame([true, 1, 5], $this->a->run('
            Cache::put("a", ["b" => 1.0, "bytes" => "\xff"], 600);
            Cache::forever("object", collect([1]));
            Cache::put("long", "1", 86400 * 365 * 100);
            Cache::putMany(array_fill_keys(range(1, 130), "x"), 600);
            return [Cache::add("once", 0, 600), Cache::increment("once"), Cache::increment("new", 5)];'));
        $this->assertSame([false, 0, true, true, null, [1], '1', true, null, []], $this->b->run('
            $state = app(\Cfgstore\Laravel\Source::class)->state();
            $state->sync();
            return [
                Cache::add("once", 7, 600), Cache::decrement("once"), $state->ttl("laravel-cache/once") > 0,
                Cache::get("a") === ["b" => 1.0, "bytes" => "\xff"], Cache::get("a.b"), Cache::get("object")->all(),
                Cache::get("long"), Cache::forget("a"), Cache::get("a"), Cache::flush() ? $state->all() : null,
            ];'));
    }

    public function testIncrementsFromTwoHostsAreNotLost(): void
    {
        foreach ([$this->a, $this->b] as $host) {
            file_put_contents("$host->path/count.php", '<?php require "vendor/autoload.php";
                (require "bootstrap/app.php")->make(Illuminate\Contracts\Console\Kernel::class)->bootstrap();
                for ($i = 0; $i < 30; $i++) echo cache()->increment("n"), " ";');
            $counters[] = Php::start(['count.php'], $host->env, $host->path);
        }
        $seen = array_map(intval(...), explode(' ', trim($counters[0]->succeed() . $counters[1]->succeed())));
        sort($seen);
        $this->assertSame(range(1, 60), $seen);
    }
}
