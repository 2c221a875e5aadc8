<?php

use Illuminate\Database\Migrations\Migration;
use Illuminate\Support\Facades\DB;

return new class extends Migration {
    public function up(): void
    {
        DB::statement('CREATE TABLE jobs (id SERIAL, queue TEXT, payload TEXT,
            attempts INTEGER, reserved_at INTEGER, available_at INTEGER, created_at INTEGER)');
    }
};
