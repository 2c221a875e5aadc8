# Install this file on members.
init_config:
instances:
    # This is the address of --listen-metrics-urls, which works whether or not the cluster uses TLS and users.
  - prometheus_url: http://127.0.0.1:2381/metrics
    # The check adds its is_leader tag only on a client URL, and only without authentication. The shipped dashboards and
    # monitors do not use that tag. An https URL needs the files that `cfgctl tls init --client datadog` creates:
    # tls_ca_cert: /etc/datadog-agent/cfgstore/ca.crt
    # tls_cert: /etc/datadog-agent/cfgstore/datadog.crt
    # tls_private_key: /etc/datadog-agent/cfgstore/datadog.key
