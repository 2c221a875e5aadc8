<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony\App;

use Symfony\Component\Lock\Key;

/** A message that runs an action of the Probe. */
final class Task
{
    public function __construct(public readonly string $action, public readonly ?Key $key = null)
    {
    }
}
