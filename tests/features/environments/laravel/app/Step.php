<?php

namespace App;

use Illuminate\Contracts\Queue\ShouldQueue;

/** Logs its number and the sender, waits while FILE.hold exists, and queues the next step unless FILE.end exists. */
final class Step implements ShouldQueue
{
    public int $timeout = 0;

    public function __construct(private string $file, private int $number = 1)
    {
    }

    public function handle(): void
    {
        file_put_contents($this->file, "$this->number " . config('app.sender') . "\n", FILE_APPEND);
        do {
            usleep(100_000);
        } while (file_exists("$this->file.hold"));
        if (file_exists("$this->file.end")) {
            file_put_contents($this->file, "end\n", FILE_APPEND);
        } else {
            dispatch(new self($this->file, $this->number + 1));
        }
    }
}
