<?php

namespace App;

use Illuminate\Foundation\Http\Kernel;
use Illuminate\Foundation\Http\Middleware\PreventRequestsDuringMaintenance;

final class HttpKernel extends Kernel
{
    /** @var list<class-string> */
    protected $middleware = [PreventRequestsDuringMaintenance::class];
}
