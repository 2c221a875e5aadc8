<?php

namespace App;

use Illuminate\Console\Scheduling\Schedule;
use Illuminate\Foundation\Console\Kernel;

final class ConsoleKernel extends Kernel
{
    protected function schedule(Schedule $schedule): void
    {
        $schedule->call(fn () => print("Sent the newsletter.\n"))->name('newsletter')->everyMinute()->onOneServer();
    }

    protected function commands(): void
    {
        $this->command('shop:report', function (): void {
            BuildReport::dispatch();
        });
    }
}
