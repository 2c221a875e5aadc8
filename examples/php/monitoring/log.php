<?php
// Writes a JSON log line that names the request's trace and the revision of the configuration that it uses.
// With Monolog, the Composer package's Cfgstore\Monolog\RevisionProcessor adds the revision.

use OpenTelemetry\API\Trace\Span;

/** Returns the ids from Datadog's tracer, from OpenTelemetry's, or from the request's header. */
function trace_ids(): array
{
    if (function_exists('DDTrace\logs_correlation_trace_id')) {
        return ['dd.trace_id' => DDTrace\logs_correlation_trace_id(), 'dd.span_id' => dd_trace_peek_span_id()];
    }
    if (class_exists(Span::class, false) && ($span = Span::getCurrent()->getContext())->isValid()) {
        return ['trace_id' => $span->getTraceId(), 'span_id' => $span->getSpanId()];
    }
    return preg_match('/^00-([0-9a-f]{32})-([0-9a-f]{16})-/', $_SERVER['HTTP_TRACEPARENT'] ?? '', $ids)
        ? ['trace_id' => $ids[1], 'span_id' => $ids[2]]
        : [];
}

function log_line(Cfgstore\Client $config, string $level, string $message, array $fields = []): void
{
    $line = [
        'timestamp' => (new DateTimeImmutable())->format(DATE_RFC3339_EXTENDED),
        'level' => $level,
        'message' => $message,
        'cfgstore.revision' => $config->revision(),
    ];
    file_put_contents('php://stderr', json_encode($line + trace_ids() + $fields, JSON_INVALID_UTF8_SUBSTITUTE) . "\n");
}

log_line(new Cfgstore\Client(prefix: '/examples/'), 'INFO', 'order placed', ['order' => 1207]);
