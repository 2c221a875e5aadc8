# Install this file on members. The check adds its is_leader tag only on a client URL, and only without authentication.
# The shipped dashboards and monitors do not use that tag, so the address of --listen-metrics-urls also works.
init_config:
instances:
  - prometheus_url: http://127.0.0.1:2379/metrics
    # With TLS, use https and these settings. `cfgctl tls init --client datadog` creates the certificate.
    # tls_ca_cert: /etc/datadog-agent/cfgstore/ca.crt
    # tls_cert: /etc/datadog-agent/cfgstore/datadog.crt
    # tls_private_key: /etc/datadog-agent/cfgstore/datadog.key
