<?php

declare(strict_types=1);

namespace Cfgstore\Symfony\Profiler;

use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\HttpFoundation\Response;
use Symfony\Component\HttpKernel\DataCollector\DataCollector;
use Symfony\Component\HttpKernel\DataCollector\LateDataCollectorInterface;

/** Copies the ReadLog into a request's profile, for templates/profiler.html.twig. */
final class ReadCollector extends DataCollector implements LateDataCollectorInterface
{
    public function __construct(private readonly ReadLog $log)
    {
    }

    public function collect(Request $request, Response $response, ?\Throwable $exception = null): void
    {
        $this->lateCollect();
    }

    /** Streamed responses and the listeners of kernel.terminate read after collect(). */
    public function lateCollect(): void
    {
        $this->data = get_object_vars($this->log);
    }

    public function reset(): void
    {
        $this->data = [];
    }

    public function getName(): string
    {
        return 'cfgstore';
    }

    public function getRevision(): ?int
    {
        return $this->data['revision'] ?? null;
    }

    /** @return array<array-key, int> */
    public function getReads(): array
    {
        return $this->data['reads'] ?? [];
    }

    public function getUnlisted(): int
    {
        return $this->data['unlisted'] ?? 0;
    }
}
