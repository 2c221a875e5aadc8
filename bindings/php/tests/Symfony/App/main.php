<?php

declare(strict_types=1);

require __DIR__ . '/../../Support/bootstrap.php';
require __DIR__ . '/../../../../../examples/symfony/autoload.php';

$kernel = Cfgstore\Tests\Symfony\App\Kernel::fromEnvironment();
PHP_SAPI === 'cli' ? (new Symfony\Bundle\FrameworkBundle\Console\Application($kernel))->run() : $kernel->serve();
