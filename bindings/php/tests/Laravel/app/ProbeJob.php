<?php

declare(strict_types=1);

namespace App;

use Cfgstore\Exception\InvalidArgumentException;
use Cfgstore\Laravel\Facades\Cfgstore;
use Illuminate\Bus\Queueable;
use Illuminate\Contracts\Queue\ShouldQueue;
use Illuminate\Support\Facades\Cache;

/** Prints what it sees. `slow` waits for a line on stdin, and `fail` forgets a lock and throws. */
final class ProbeJob implements ShouldQueue
{
    use Queueable;

    private static array $forgotten = [];

    public function __construct(private string $name)
    {
    }

    public function handle(): void
    {
        app()->runningInConsole() && print("$this->name begins " . config('shop.n') . "\n");
        if ($this->name === 'slow') {
            fgets(STDIN);
            Cache::store('cfgstore')->lock('in-job', 60)->get();
            dispatch(new self('inner'))->onConnection('sync');
            echo 'slow ends ', config('shop.n'), ' ', config('other.n'), "\n";
        } elseif ($this->name === 'poll') {
            while (!Cache::store('cfgstore')->has('done')) {
                usleep(10_000);
            }
            echo 'poll ends ', config('other.n'), "\n";
        } elseif ($this->name === 'fail') {
            self::$forgotten[] = Cfgstore::lock('forgotten');
            Cfgstore::put('shop/n', 3);
            throw new \RuntimeException('on purpose');
        } elseif ($this->name === 'drop') {
            Cfgstore::lock('forgotten');
            try {
                Cfgstore::lock('forgotten');
            } catch (InvalidArgumentException) {
                echo "lock is still held\n";
            }
        } elseif ($this->name === 'lock') {
            Cfgstore::lock('forgotten')->release();
            echo "lock was free\n";
        }
    }
}
