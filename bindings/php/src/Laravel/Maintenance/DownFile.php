<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Maintenance;

use Cfgstore\Laravel\Caller;
use Cfgstore\Laravel\Source;
use Illuminate\Filesystem\Filesystem;
use Illuminate\Foundation\Application;
use Illuminate\Foundation\Events\MaintenanceModeDisabled;
use Illuminate\Foundation\Events\MaintenanceModeEnabled;
use Illuminate\Queue\Worker;

/**
 * Maintenance mode for Laravel 8, which only knows the file storage/framework/down. Each host makes that file a copy
 * of the flag before Laravel looks at it.
 *
 * @internal
 */
final class DownFile
{
    /** Marks a copy. A file without it was written by `artisan down`, which may not have reached the store yet. */
    private const MARK = 'cfgstore';

    private readonly Flag $flag;

    public function __construct(Source $source, private readonly Application $app)
    {
        $this->flag = new Flag($source);
    }

    public function register(): void
    {
        $events = $this->app->make('events');
        $events->listen(MaintenanceModeEnabled::class, $this->publish(...));
        $events->listen(MaintenanceModeDisabled::class, fn () => $this->flag->deactivate());
        $events->listen('Laravel\\Octane\\Events\\RequestReceived', fn () => $this->copy());
        $this->app->extend('queue.worker', $this->copyBeforeEachCheck(...));
        $this->app->booted(fn () => Caller::isCachingConfig() || $this->copy());
    }

    private function publish(): void
    {
        $this->flag->activate($this->read() ?? []);
        // This script answers before Laravel starts, so its host would not notice `artisan up` on another.
        (new Filesystem())->delete($this->path('maintenance.php'));
        $this->write($this->flag->data());
    }

    private function copy(): void
    {
        $file = $this->read();
        if ($this->flag->active()) {
            if ($file === null || (isset($file[self::MARK]) && $file !== [self::MARK => true] + $this->flag->data())) {
                $this->write($this->flag->data());
            }
        } elseif (isset($file[self::MARK])) {
            (new Filesystem())->delete($this->path('down'));
        }
    }

    /** A worker in maintenance mode dispatches no event, so its own test is the only place to notice the end. */
    private function copyBeforeEachCheck(Worker $worker): Worker
    {
        $property = new \ReflectionProperty(Worker::class, 'isDownForMaintenance');
        $isDown = $property->getValue($worker);
        $property->setValue($worker, function () use ($isDown): bool {
            $this->copy();
            return $isDown();
        });
        return $worker;
    }

    /** @return array<string, mixed>|null */
    private function read(): ?array
    {
        // Another process may remove the file at any time.
        $json = file_exists($this->path('down')) ? @file_get_contents($this->path('down')) : false;
        return $json === false ? null : (array) json_decode($json, true);
    }

    /** @param array<string, mixed> $payload */
    private function write(#[\SensitiveParameter] array $payload): void
    {
        $json = json_encode([self::MARK => true] + $payload, JSON_THROW_ON_ERROR);
        (new Filesystem())->replace($this->path('down'), $json);
    }

    private function path(string $name): string
    {
        return $this->app->storagePath() . "/framework/$name";
    }
}
