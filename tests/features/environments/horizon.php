<?php

// Imitates the loops of Horizon 5.29 and Laravel 12, with one supervisor and one worker.
// A job lasts while the file `job` exists.
// phpcs:disable PSR1.Classes.ClassDeclaration.MultipleClasses

declare(strict_types=1);

namespace Illuminate\Queue {
    final class Worker
    {
        public bool $paused = false;

        public function run(): void
        {
            pcntl_signal(SIGUSR2, fn() => $this->paused = true);
            pcntl_signal(SIGCONT, fn() => $this->paused = false);
            echo "ready\n";
            while (true) {
                $job = file_exists('job') ? new \stdClass() : null;
                $this->registerTimeoutHandler($job);
                while ($job && file_exists('job')) {
                    time_nanosleep(seconds: 0, nanoseconds: 20_000_000);
                }
                usleep(20_000);
            }
        }

        private function registerTimeoutHandler(?object $job): void
        {
            pcntl_alarm($job ? 3600 : 0);
        }
    }
}

namespace Laravel\Horizon {
    trait Loop
    {
        public bool $working = true;

        public function run(string $child): void
        {
            pcntl_signal(SIGUSR2, fn() => $this->working = false);
            pcntl_signal(SIGCONT, fn() => $this->working = true);
            $process = proc_open([PHP_BINARY, 'artisan', $child], [], $pipes);
            register_shutdown_function(proc_terminate(...), $process);
            file_put_contents($child, proc_get_status($process)['pid']);
            while (true) {
                usleep(20_000);
            }
        }
    }

    final class MasterSupervisor
    {
        use Loop;
    }

    final class Supervisor
    {
        use Loop;
    }

    pcntl_async_signals(true);
    pcntl_signal(SIGTERM, static fn() => exit());
    match ($argv[1]) {
        'horizon' => (new MasterSupervisor())->run('horizon:supervisor'),
        'horizon:supervisor' => (new Supervisor())->run('horizon:work'),
        default => (new \Illuminate\Queue\Worker())->run(),
    };
}
