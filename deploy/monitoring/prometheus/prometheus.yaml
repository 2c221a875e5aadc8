# The targets are the addresses of --listen-metrics-urls. The rules depend on how the job names begin.
# Give each further cluster its own jobs, such as cfgstore-member-staging.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [cfgstore.rules.yaml]
scrape_configs:
  - job_name: cfgstore-member
    static_configs:
      - targets: ["10.0.0.1:2381", "10.0.0.2:2381", "10.0.0.3:2381"]
  # This job is for agents and embedded stores.
  - job_name: cfgstore-agent
    static_configs:
      - targets: ["10.0.0.11:2381", "10.0.0.12:2381"]
