<?php

namespace Tests;

use Illuminate\Contracts\Console\Kernel;
use Illuminate\Foundation\Application;
use Illuminate\Foundation\Testing\RefreshDatabase;
use Illuminate\Foundation\Testing\TestCase;

final class EmptyDatabase extends TestCase
{
    use RefreshDatabase;

    public $mockConsoleOutput = false;

    public function createApplication(): Application
    {
        $app = require __DIR__ . '/../bootstrap/app.php';
        $app->make(Kernel::class)->bootstrap();
        return $app;
    }

    public function testItHasItsOwnDatabase(): void
    {
        self::assertSame('sqlite', config('database.default'));
        self::assertEmpty(env('DB_PASSWORD'));
    }
}
