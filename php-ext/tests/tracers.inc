<?php
// Stand-ins for the tracers of Datadog and OpenTelemetry, which are not available as packages.

namespace {
    final class Tracers
    {
        /** The ids of the active spans, or 0 if there are none. */
        public static int $datadog = 0, $opentelemetry = 0;
        /** Runs in each call of Datadog's functions. */
        public static ?Closure $hook = null;
        public static Tracers $root;
        public array $meta = ['env' => 'test'], $attributes = [];

        public static function headers(int $span): array
        {
            return $span ? ['traceparent' => sprintf('00-%032x-%016x-01', 7, $span), 'tracestate' => "span=$span"] : [];
        }

        public function setAttribute(string $key, mixed $value): self
        {
            $this->attributes[$key] = $value;
            return $this;
        }
    }
    Tracers::$root = new Tracers();
}

namespace DDTrace {
    function root_span(): ?object
    {
        \Tracers::$hook?->__invoke();
        return \Tracers::$datadog ? \Tracers::$root : null;
    }

    function generate_distributed_tracing_headers(array $styles): array
    {
        \Tracers::$hook?->__invoke();
        return $styles === ['tracecontext'] ? \Tracers::headers(\Tracers::$datadog) : [];
    }
}

namespace OpenTelemetry\API\Trace {
    class Span {}

    class LocalRootSpan
    {
        public static function current(): object
        {
            return \Tracers::$root;
        }
    }
}

namespace OpenTelemetry\API\Trace\Propagation {
    class TraceContextPropagator
    {
        public static function getInstance(): self
        {
            return new self();
        }

        public function inject(mixed &$carrier): void
        {
            $carrier += \Tracers::headers(\Tracers::$opentelemetry);
        }
    }
}

namespace OpenTelemetry\Context {
    interface ContextInterface {}
}

namespace OpenTelemetry\SDK\Trace {
    interface ReadWriteSpanInterface {}
    interface SpanProcessorInterface {}
}
