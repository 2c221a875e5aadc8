<?php

declare(strict_types=1);

namespace Cfgstore\Tests\Symfony\App;

use Symfony\Component\HttpFoundation\JsonResponse;

/** A page that needs no client. */
final class PlainPage
{
    public function __invoke(): JsonResponse
    {
        return new JsonResponse(true);
    }
}
