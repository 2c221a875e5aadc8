<?php

namespace App;

use Illuminate\Console\Scheduling\Schedule;
use Illuminate\Foundation\Console\Kernel;
use Illuminate\Support\Carbon;

final class ConsoleKernel extends Kernel
{
    protected function schedule(Schedule $schedule): void
    {
        $task = $schedule->command('shop:task')->everyMinute()->withoutOverlapping();
        $task->runInBackground = (bool) env('IN_BACKGROUND');
    }

    protected function commands(): void
    {
        // The scheduler starts its tasks only at a full minute.
        if (in_array('schedule:work', $_SERVER['argv'], true)) {
            Carbon::setTestNow(Carbon::now()->startOfMinute());
        }
        $this->command('shop:task', fn () => $this->line(Report::write('task')));
        $this->command('shop:enqueue', function (): void {
            dispatch(new Job('/run/shared/job'));
        });
    }
}
