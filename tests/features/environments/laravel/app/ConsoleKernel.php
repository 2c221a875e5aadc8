<?php

namespace App;

use Dotenv\Dotenv;
use Illuminate\Console\Scheduling\Schedule;
use Illuminate\Foundation\Console\Kernel;
use Illuminate\Support\Env;
use Symfony\Component\Process\Process;

final class ConsoleKernel extends Kernel
{
    protected function schedule(Schedule $schedule): void
    {
        $schedule->command('shop:report')->everyMinute()->sendOutputTo(storage_path('scheduled'));
    }

    protected function commands(): void
    {
        $this->command('shop:report', fn (Report $report) => $this->line($report()));
        $this->command('shop:enqueue {file}', function (string $file): void {
            dispatch(new Job($file));
        });
        $this->command('shop:stream {file}', function (string $file): void {
            dispatch(new Step($file));
        });
        // Debian lacks Collision. Its command also clears what .env has set, and passes the rest to PHPUnit.
        $this->command('test', function (): int {
            foreach (array_keys(Dotenv::parse(file_get_contents(app()->environmentFilePath()))) as $name) {
                Env::getRepository()->clear($name);
            }
            $phpunit = new Process([PHP_BINARY, 'vendor/phpunit/phpunit/phpunit'], timeout: null);
            return $phpunit->run(fn (string $stream, string $text) => $this->output->write($text));
        });
    }
}
