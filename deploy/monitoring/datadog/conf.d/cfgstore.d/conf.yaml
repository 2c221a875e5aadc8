# Collects the log of cfgstored. It needs `logs_enabled: true` in datadog.yaml, and dd-agent in the group systemd-journal.
logs:
  - type: journald
    config_id: cfgstore
    include_units: [cfgstored.service, cfgstore-agent.service]
    source: cfgstore
    service: cfgstore
