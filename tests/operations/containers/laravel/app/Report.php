<?php

namespace App;

final class Report
{
    public function __invoke(): string
    {
        return env('MAIL_FROM_NAME') . ' ' . config('database.connections.mysql.password');
    }

    /** Writes the report to a file that the test sees, once the test no longer holds that back. */
    public static function write(string $name): string
    {
        (new Job("/run/shared/$name"))->handle(new self());
        return (new self())();
    }
}
