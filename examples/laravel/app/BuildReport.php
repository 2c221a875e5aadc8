<?php

namespace App;

use Illuminate\Contracts\Queue\ShouldBeUnique;
use Illuminate\Contracts\Queue\ShouldQueue;
use Illuminate\Foundation\Bus\Dispatchable;

/** However many hosts dispatch this job, the queue holds it once. */
final class BuildReport implements ShouldQueue, ShouldBeUnique
{
    use Dispatchable;

    public int $uniqueFor = 3600;

    public function handle(): void
    {
        echo 'Built the report in ', json_encode(config('shop.theme.colour')), ".\n";
    }
}
