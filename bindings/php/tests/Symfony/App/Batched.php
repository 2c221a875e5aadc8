<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony\App;

final class Batched
{
}
