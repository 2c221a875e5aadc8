<?php

use App\Report;
use Illuminate\Database\Migrations\Migration;
use Illuminate\Support\Facades\DB;

return new class extends Migration {
    public function up(): void
    {
        Report::write('migration');
        $id = DB::getDriverName() === 'mysql' ? 'SERIAL' : 'INTEGER PRIMARY KEY';
        DB::statement("CREATE TABLE jobs (id $id, queue TEXT, payload TEXT,
            attempts INTEGER, reserved_at INTEGER, available_at INTEGER, created_at INTEGER)");
    }
};
