# A collector (otelcol-contrib) for one host. It forwards everything to the OTLP/HTTP URL in $OTLP_BACKEND.
# Start cfgstored with --otlp-endpoint http://127.0.0.1:4318 --listen-metrics-urls http://127.0.0.1:2381.
# The file is tested with version 0.164. Older versions call two components otlphttp and resourcedetection.
receivers:
  otlp:
    protocols:
      grpc: {endpoint: "127.0.0.1:4317"}
      http: {endpoint: "127.0.0.1:4318"}
  # cfgstored pushes only its own metrics, so this receiver adds those with etcd's names.
  prometheus:
    config:
      scrape_configs:
        - job_name: cfgstore
          scrape_interval: 60s
          static_configs:
            - targets: ["127.0.0.1:2381"]
          metric_relabel_configs:
            - {source_labels: [__name__], regex: "cfgstore_.*", action: drop}
  # This receiver takes the application's own metrics, as in examples/php/monitoring.
  statsd:
    endpoint: 127.0.0.1:8125
    timer_histogram_mapping:
      - {statsd_type: histogram, observer_type: histogram}
      - {statsd_type: distribution, observer_type: histogram}

processors:
  memory_limiter: {check_interval: 1s, limit_mib: 256}
  # Every host scrapes the same loopback address, so only host.name distinguishes their series.
  resource_detection:
    detectors: [system]
    system: {hostname_sources: [os]}
  batch: {}

exporters:
  otlp_http:
    endpoint: ${env:OTLP_BACKEND}

service:
  pipelines:
    metrics:
      receivers: [otlp, prometheus, statsd]
      processors: [memory_limiter, resource_detection, batch]
      exporters: [otlp_http]
    traces:
      receivers: [otlp]
      processors: [memory_limiter, resource_detection, batch]
      exporters: [otlp_http]
