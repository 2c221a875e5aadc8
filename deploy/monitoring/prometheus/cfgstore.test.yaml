# Run with: promtool test rules cfgstore.test.yaml
# Each case has one series that must fire and similar ones that must not. There is one sample per minute.
rule_files: [cfgstore.rules.yaml]
tests:
  - name: PhpErrors
    interval: 1m
    input_series:
      - {series: 'cfgstore_php_requests_total{pool="bad"}', values: 0+100x10}
      - {series: 'cfgstore_php_requests_total{pool="good"}', values: 0+100x10}
      - {series: 'cfgstore_php_requests_total{pool="idle"}', values: 0+0x10}
      - {series: 'cfgstore_php_request_errors_total{pool="bad"}', values: 0+6x10}
      - {series: 'cfgstore_php_request_errors_total{pool="good"}', values: 0+4x10}
      - {series: 'cfgstore_php_request_errors_total{pool="idle"}', values: 0+0x10}
    promql_expr_test:
      - expr: count by (alertname, pool) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 10m
        exp_samples: [{labels: '{alertname="CfgstorePhpErrors", pool="bad"}', value: 1}]
  - name: OldConfiguration
    interval: 1m
    input_series:
      - {series: 'cfgstore_mirror_age_seconds{instance="bad"}', values: 31x2}
      - {series: 'cfgstore_mirror_age_seconds{instance="good"}', values: 29x2}
      - {series: 'cfgstore_mirror_age_seconds{instance="brief"}', values: 31 91 1}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 2m
        exp_samples: [{labels: '{alertname="CfgstoreOldConfiguration", instance="bad"}', value: 1}]
  - name: MirrorFailing
    interval: 1m
    input_series:
      - {series: 'cfgstore_mirror_failing{instance="bad"}', values: 1 1}
      - {series: 'cfgstore_mirror_failing{instance="brief"}', values: 1 0}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 1m
        exp_samples: [{labels: '{alertname="CfgstoreMirrorFailing", instance="bad"}', value: 1}]
  - name: MembersUnreachable
    interval: 1m
    input_series:
      - {series: 'cfgstore_upstream_connected{instance="bad"}', values: 0 0}
      - {series: 'cfgstore_upstream_connected{instance="brief"}', values: 0 1}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 1m
        exp_samples: [{labels: '{alertname="CfgstoreMembersUnreachable", instance="bad"}', value: 1}]
  - name: AgentDown
    interval: 1m
    input_series:
      - {series: 'up{job="cfgstore-agent", instance="bad"}', values: 0+0x3}
      - {series: 'up{job="cfgstore-agent", instance="restarted"}', values: 0 0 0 1}
      - {series: 'up{job="node", instance="other"}', values: 0+0x3}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 3m
        exp_samples: [{labels: '{alertname="CfgstoreAgentDown", instance="bad"}', value: 1}]
  - name: Unhealthy and NeedsAttention
    interval: 1m
    input_series:
      - {series: 'cfgstore_health_level{topic="host", instance="a"}', values: 2x15}
      - {series: 'cfgstore_health_level{topic="host", instance="b"}', values: 1x15}
      - {series: 'cfgstore_health_level{topic="token"}', values: 1x15}
      - {series: 'cfgstore_health_level{topic="member"}', values: 2x4 0x10}
      - {series: 'cfgstore_health_level{topic="exposure"}', values: 1x15}
    promql_expr_test:
      - expr: count by (alertname, topic) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="CfgstoreUnhealthy", topic="host"}', value: 1}
          - {labels: '{alertname="CfgstoreNeedsAttention", topic="token"}', value: 1}
  - name: MemberDown
    interval: 1m
    input_series:
      - {series: 'up{job="cfgstore-member", instance="bad"}', values: 0+0x3}
      - {series: 'up{job="cfgstore-member", instance="restarted"}', values: 0 0 0 1}
      - {series: 'up{job="node", instance="other"}', values: 0+0x3}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 3m
        exp_samples: [{labels: '{alertname="CfgstoreMemberDown", instance="bad"}', value: 1}]
  - name: NoLeader
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{instance="bad"}', values: 0 0}
      - {series: 'etcd_server_has_leader{instance="election"}', values: 0 1}
      - {series: 'etcd_server_has_leader{instance="etcd"}', values: 0 0}
      - {series: 'cfgstore_build_info{instance="bad"}', values: 1 1}
      - {series: 'cfgstore_build_info{instance="election"}', values: 1 1}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 1m
        exp_samples: [{labels: '{alertname="CfgstoreNoLeader", instance="bad"}', value: 1}]
  - name: Stalled
    interval: 1m
    input_series:
      - {series: 'cfgstore_stalled{kind="disk", instance="bad"}', values: 1 1}
      - {series: 'cfgstore_stalled{kind="lag", instance="brief"}', values: 1 0}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 1m
        exp_samples: [{labels: '{alertname="CfgstoreStalled", instance="bad"}', value: 1}]
  - name: QuotaLow
    interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{instance="bad"}', values: 81x10}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{instance="good"}', values: 79x10}
      - {series: 'etcd_server_quota_backend_bytes{instance="bad"}', values: 100x10}
      - {series: 'etcd_server_quota_backend_bytes{instance="good"}', values: 100x10}
      - {series: 'cfgstore_build_info{instance="bad"}', values: 1x10}
      - {series: 'cfgstore_build_info{instance="good"}', values: 1x10}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 10m
        exp_samples: [{labels: '{alertname="CfgstoreQuotaLow", instance="bad"}', value: 1}]
  - name: DiskLow
    interval: 1m
    input_series:
      - {series: 'cfgstore_disk_free_bytes{instance="bad"}', values: 6e8x5}
      - {series: 'cfgstore_disk_free_bytes{instance="good"}', values: 7e8x5}
      - {series: 'cfgstore_store_live_bytes{instance="bad"}', values: 1e8x5}
      - {series: 'cfgstore_store_live_bytes{instance="good"}', values: 1e8x5}
      - {series: 'cfgstore_store_history_bytes{instance="bad"}', values: 1e8x5}
      - {series: 'cfgstore_store_history_bytes{instance="good"}', values: 1e8x5}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 5m
        exp_samples: [{labels: '{alertname="CfgstoreDiskLow", instance="bad"}', value: 1}]
  - name: NoSpace
    interval: 1m
    input_series:
      - {series: 'cfgstore_alarm{kind="nospace", instance="bad"}', values: 1 1}
      - {series: 'cfgstore_alarm{kind="nospace", instance="brief"}', values: 1 0}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 1m
        exp_samples: [{labels: '{alertname="CfgstoreNoSpace", instance="bad"}', value: 1}]
  - name: Corrupt
    interval: 1m
    input_series:
      - {series: 'cfgstore_alarm{kind="corrupt", instance="bad"}', values: 0 1}
      - {series: 'cfgstore_alarm{kind="corrupt", instance="good"}', values: 0 0}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 1m
        exp_samples: [{labels: '{alertname="CfgstoreCorrupt", instance="bad"}', value: 1}]
  - name: CertificateExpiring
    interval: 1m
    input_series:
      - {series: 'cfgstore_certificate_remaining_seconds{instance="bad"}', values: 2591000-60x10}
      - {series: 'cfgstore_certificate_remaining_seconds{instance="good"}', values: 2600000-60x10}
      - {series: 'cfgstore_certificate_remaining_seconds{instance="renewed"}', values: 1000x8 31536000 31536000}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 10m
        exp_samples: [{labels: '{alertname="CfgstoreCertificateExpiring", instance="bad"}', value: 1}]
  - name: BackupOld
    interval: 1m
    input_series:
      - {series: 'cfgstore_backup_age_seconds{instance="bad"}', values: 93700+60x15}
      - {series: 'cfgstore_backup_age_seconds{instance="good"}', values: 86000+60x15}
      - {series: 'cfgstore_backup_age_seconds{instance="new"}', values: 1800000000 0+60x14}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 15m
        exp_samples: [{labels: '{alertname="CfgstoreBackupOld", instance="bad"}', value: 1}]
  - name: BackupProblem
    interval: 1m
    input_series:
      - {series: 'cfgstore_backup_problems{instance="bad"}', values: 1x15}
      - {series: 'cfgstore_backup_problems{instance="good"}', values: 1x5 0x9}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 15m
        exp_samples: [{labels: '{alertname="CfgstoreBackupProblem", instance="bad"}', value: 1}]
  - name: LocksLost
    interval: 1m
    input_series:
      - {series: 'cfgstore_locks_lost_total{instance="bad"}', values: 0 0 1}
      - {series: 'cfgstore_locks_lost_total{instance="restarted"}', values: 3 3 0}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 2m
        exp_samples: [{labels: '{alertname="CfgstoreLocksLost", instance="bad"}', value: 1}]
  - name: NotificationsFailing
    interval: 1m
    input_series:
      - {series: 'cfgstore_notifications_failing{rule="bad", instance="old_leader"}', values: 1x7 0+0x7}
      - {series: 'cfgstore_notifications_failing{rule="bad", instance="new_leader"}', values: 0+0x7 1x7}
      - {series: 'cfgstore_notifications_failing{rule="brief"}', values: 1x13 0 0}
    promql_expr_test:
      - expr: count by (alertname, rule) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 15m
        exp_samples: [{labels: '{alertname="CfgstoreNotificationsFailing", rule="bad"}', value: 1}]
  - name: ReleaseWithdrawn
    interval: 1m
    input_series:
      - {series: 'cfgstore_releases_decisions_total{instance="bad", decision="withdrawn"}', values: 0 0 1}
      - {series: 'cfgstore_releases_decisions_total{instance="good", decision="published"}', values: 0 0 1}
      - {series: 'cfgstore_releases_decisions_total{instance="restarted", decision="withdrawn"}', values: 3 3 0}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 2m
        exp_samples: [{labels: '{alertname="CfgstoreReleaseWithdrawn", instance="bad"}', value: 1}]
  - name: ServicesUnpublished
    interval: 1m
    input_series:
      - {series: 'cfgstore_services_unpublished{instance="bad"}', values: 1x5}
      - {series: 'cfgstore_services_unpublished{instance="brief"}', values: 1x4 0}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 5m
        exp_samples: [{labels: '{alertname="CfgstoreServicesUnpublished", instance="bad"}', value: 1}]
