<?php

declare(strict_types=1);

require __DIR__ . '/autoload.php';

Shop\Kernel::fromEnvironment()->serve();
