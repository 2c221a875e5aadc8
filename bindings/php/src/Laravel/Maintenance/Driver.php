<?php

declare(strict_types=1);

namespace Cfgstore\Laravel\Maintenance;

use Illuminate\Contracts\Foundation\MaintenanceMode;

/** Maintenance mode from Laravel 9, which has this contract. */
final class Driver extends Flag implements MaintenanceMode
{
}
