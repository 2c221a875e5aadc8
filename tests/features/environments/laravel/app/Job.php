<?php

namespace App;

use Illuminate\Contracts\Queue\ShouldQueue;

/** Creates a file, and writes the report to it once no FILE.hold exists. */
final class Job implements ShouldQueue
{
    /** On a busy machine, a test can hold the job for longer than the worker's default allows. */
    public int $timeout = 0;

    public function __construct(private string $file)
    {
    }

    public function handle(Report $report): void
    {
        touch($this->file);
        while (file_exists("$this->file.hold")) {
            usleep(20_000);
        }
        file_put_contents($this->file, $report());
    }
}
