<?php

declare(strict_types=1);

namespace Cfgstore\Tracing;

use Cfgstore\Client;
use Cfgstore\Exception\ExceptionInterface;
use OpenTelemetry\Context\ContextInterface;
use OpenTelemetry\SDK\Common\Future\CancellationInterface;
use OpenTelemetry\SDK\Trace\ReadableSpanInterface;
use OpenTelemetry\SDK\Trace\ReadWriteSpanInterface;
use OpenTelemetry\SDK\Trace\SpanProcessorInterface;

/**
 * Sets `cfgstore.revision` on each local root span of OpenTelemetry.
 *
 * The extension tags the root span that is active at a request's first read. This processor is for applications
 * that read before they start that span.
 */
final class RevisionProcessor implements SpanProcessorInterface
{
    public function __construct(private readonly Client $client = new Client())
    {
    }

    public function onStart(ReadWriteSpanInterface $span, ContextInterface $parentContext): void
    {
        $parent = $span->getParentContext();
        if ($parent->isValid() && !$parent->isRemote()) {
            return;
        }
        try {
            $span->setAttribute('cfgstore.revision', $this->client->revision());
        } catch (ExceptionInterface) {
            // A processor must not throw. The application's own read reports the failure.
        }
    }

    public function onEnd(ReadableSpanInterface $span): void
    {
    }

    public function forceFlush(?CancellationInterface $cancellation = null): bool
    {
        return true;
    }

    public function shutdown(?CancellationInterface $cancellation = null): bool
    {
        return true;
    }
}
