<?php

namespace App;

use Illuminate\Support\Facades\DB;

final class Report
{
    public function __invoke(): string
    {
        return json_encode([
            'sender' => config('app.sender'),
            'debug' => config('app.debug'),
            'key' => hash('sha256', (string) config('app.key')),
            'login' => DB::scalar('SELECT CURRENT_USER()'),
            'database' => DB::scalar('SELECT DATABASE()'),
        ]);
    }
}
