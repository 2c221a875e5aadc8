<?php

declare(strict_types=1);

// Loads Symfony's own test cases for stores, which are not part of this repository.

use Cfgstore\Tests\Support\Process;

require_once 'Symfony/Component/Lock/autoload.php';
require_once 'Symfony/Component/Semaphore/autoload.php';

(static function (): void {
    $script = __DIR__ . '/../../../../../scripts/fetch/get-symfony-tests.sh';
    $lines = explode("\n", trim((new Process([$script]))->succeed()));
    foreach (glob(end($lines) . '/*/Tests/Store/{AbstractStoreTestCase,*TestTrait}.php', GLOB_BRACE) as $file) {
        require_once $file;
    }
})();
