<?php

declare(strict_types=1);

require __DIR__ . '/autoload.php';

(new Symfony\Bundle\FrameworkBundle\Console\Application(Shop\Kernel::fromEnvironment()))->run();
