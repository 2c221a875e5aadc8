<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony\App;

use Cfgstore\ReaderInterface;
use Symfony\Component\HttpKernel\CacheWarmer\CacheWarmerInterface;
use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Semaphore\SemaphoreFactory;

/** Makes `cache:warmup` build the bundle's services, as a Twig extension that depends on them does. */
final class Warmer implements CacheWarmerInterface
{
    public function __construct(ReaderInterface $config, LockFactory $locks, SemaphoreFactory $semaphores)
    {
    }

    public function isOptional(): bool
    {
        return true;
    }

    public function warmUp(string $cacheDir, ?string $buildDir = null): array
    {
        touch("$cacheDir/warmed");

        return [];
    }
}
