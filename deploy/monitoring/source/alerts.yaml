# scripts/generate/monitoring-files.py turns each entry into a Prometheus rule and a Datadog monitor.
# "and on (job, instance) cfgstore_build_info" keeps a rule from firing for an etcd in the same Prometheus.
PhpErrors:
  severity: critical
  summary: More than 5% of a PHP pool's requests are failing.
  action: Look for a recent change with `cfgctl log`, and revert it with `cfgctl rollback`.
  prometheus: >-
    sum by (job, pool) (rate(cfgstore_php_request_errors_total[5m]))
    / sum by (job, pool) (rate(cfgstore_php_requests_total[5m])) > 0.05
  for: 5m
  datadog: >-
    sum(last_5m):sum:cfgstore.php.request.errors.count{*} by {pool}.as_count()
    / sum:cfgstore.php.requests.count{*} by {pool}.as_count() > 0.05
OldConfiguration:
  severity: warning
  summary: A host has not synced for 30 seconds, and may be serving old values.
  action: Read cfgstored's log on that host, and check the cluster with `cfgctl endpoint health`.
  prometheus: cfgstore_mirror_age_seconds > 30
  for: 2m
  datadog: min(last_2m):max:cfgstore.mirror.age{*} by {host} > 30
MirrorFailing:
  severity: critical
  summary: A host cannot update its shared memory, so applications read old values.
  action: Check the free space with `df /dev/shm`.
  prometheus: cfgstore_mirror_failing == 1
  for: 1m
  datadog: min(last_1m):max:cfgstore.mirror.failing{*} by {host} > 0
MembersUnreachable:
  severity: warning
  summary: A host's agent cannot sync with the cluster.
  action: Read the agent's log, and check the cluster with `cfgctl endpoint health`.
  prometheus: cfgstore_upstream_connected == 0
  for: 1m
  datadog: max(last_1m):min:cfgstore.upstream.connected{*} by {host} < 1
AgentDown:
  severity: warning
  summary: A host's agent or standalone store is down.
  action: Run `systemctl status cfgstored`, or `systemctl status cfgstore-agent` in a manual cluster.
  prometheus: up{job=~"cfgstore-agent.*"} == 0
  for: 3m
  datadog: max(last_5m):max:cfgstore.build_info{!role:member} by {host} < 1
  datadog_options: {notify_no_data: true, no_data_timeframe: 10}
Unhealthy:
  severity: warning
  summary: The cluster's status reports a problem.
  action: Run `sudo cfgctl cluster status` on a member, and follow its next step.
  prometheus: max by (job, topic) (cfgstore_health_level) == 2
  for: 5m
  datadog: min(last_5m):max:cfgstore.health.level{*} by {topic} > 1
NeedsAttention:
  severity: warning
  summary: The cluster's status has a warning, such as an expiring token or a cloned host.
  action: Run `sudo cfgctl cluster status` on a member, and follow its next step.
  prometheus: max by (job, topic) (cfgstore_health_level{topic!="exposure"}) == 1
  for: 15m
  datadog: min(last_15m):max:cfgstore.health.level{!topic:exposure} by {topic} > 0
MemberDown:
  severity: warning
  summary: A cluster member is not responding.
  action: Restart or replace it before another member fails.
  prometheus: up{job=~"cfgstore-member.*"} == 0
  for: 3m
  datadog: '"etcd.prometheus.health".over("*").by("host","endpoint").last(5).count_by_status()'
  datadog_options: {thresholds: {critical: 4, ok: 1}, notify_no_data: true, no_data_timeframe: 3}
NoLeader:
  severity: critical
  summary: A cluster member has no leader, and rejects writes.
  action: Run `cfgctl endpoint status` to check that a majority of the members is up.
  prometheus: etcd_server_has_leader == 0 and on (job, instance) cfgstore_build_info
  for: 1m
  datadog: max(last_1m):min:etcd.server.has_leader{*} by {host} < 1
Stalled:
  severity: critical
  summary: A cluster member is up, but its disk or replication is stuck.
  action: Run `cfgctl doctor`, and check that member's disk and network MTU.
  prometheus: max without (kind) (cfgstore_stalled) == 1
  for: 1m
  datadog: min(last_1m):max:cfgstore.stalled{*} by {host} > 0
QuotaLow:
  severity: warning
  summary: The store is using more than 80% of its quota.
  action: Discard old revisions with `cfgctl compaction`, and set `--auto-compaction-retention`.
  prometheus: >-
    etcd_mvcc_db_total_size_in_use_in_bytes / etcd_server_quota_backend_bytes > 0.8
    and on (job, instance) cfgstore_build_info
  for: 10m
  datadog: >-
    min(last_10m):max:etcd.mvcc.db.total.size.in_use.bytes{*} by {host}
    / max:etcd.server.quota.backend.bytes{*} by {host} > 0.8
DiskLow:
  severity: warning
  summary: A cluster member is low on disk space.
  action: Free up space on the data directory's disk, or enlarge it. Do not delete the store's own files.
  prometheus: cfgstore_disk_free_bytes - 2 * (cfgstore_store_live_bytes + cfgstore_store_history_bytes) < 268435456
  for: 5m
  datadog: >-
    max(last_5m):min:cfgstore.disk.free_bytes{*} by {host}
    - 2 * (max:cfgstore.store.live_bytes{*} by {host} + max:cfgstore.store.history_bytes{*} by {host}) < 268435456
NoSpace:
  severity: critical
  summary: The store has exceeded its quota, or a member's disk is full.
  action: Free up space. If the quota was the cause, also run `cfgctl alarm disarm`.
  prometheus: cfgstore_alarm{kind="nospace"} == 1
  for: 1m
  datadog: min(last_1m):max:cfgstore.alarm{kind:nospace} by {host} > 0
Corrupt:
  severity: critical
  summary: The corruption alarm is active.
  action: Find the member with `cfgctl alarm list`, and replace it.
  prometheus: cfgstore_alarm{kind="corrupt"} == 1
  for: 0m
  datadog: max(last_1m):max:cfgstore.alarm{kind:corrupt} by {host} > 0
CertificateExpiring:
  severity: warning
  summary: A certificate expires in less than 30 days.
  action: The label `certificate` names it. Look for a failed renewal in that server's log, or replace the certificate if you manage it yourself.
  prometheus: cfgstore_certificate_remaining_seconds < 2592000
  for: 10m
  datadog: max(last_10m):min:cfgstore.certificate.remaining{*} by {host,certificate} < 2592000
BackupOld:
  severity: warning
  summary: A server has no backup from the last 26 hours.
  action: Run `cfgctl status` on that server to see the cause.
  prometheus: cfgstore_backup_age_seconds > 93600
  for: 15m
  datadog: min(last_15m):max:cfgstore.backup.age{*} by {host} > 93600
BackupProblem:
  severity: warning
  summary: A server cannot write or copy its backups, or it started empty although backups exist.
  action: Run `cfgctl status` on that server to see the cause.
  prometheus: cfgstore_backup_problems > 0
  for: 15m
  datadog: min(last_15m):max:cfgstore.backup.problems{*} by {host} > 0
LocksLost:
  severity: warning
  summary: A process lost a lock that it was still using.
  action: Check whether the job ran twice, and read cfgstored's log on that host.
  prometheus: increase(cfgstore_locks_lost_total[10m]) > 0
  for: 0m
  datadog: sum(last_10m):sum:cfgstore.locks.lost.count{*} by {host}.as_count() > 0
NotificationsFailing:
  severity: warning
  summary: Notifications are not being delivered.
  action: Read the error with `cfgctl notify list` on the leader. After fixing it, resend with `cfgctl notify retry`.
  prometheus: max by (job, rule) (cfgstore_notifications_failing) == 1
  for: 15m
  datadog: min(last_15m):max:cfgstore.notifications.failing{*} by {rule} > 0
ReleaseWithdrawn:
  severity: warning
  summary: A canary release was rolled back automatically.
  action: Find it with `cfgctl change list --all`, and read the reason with `cfgctl release status ID`.
  prometheus: increase(cfgstore_releases_decisions_total{decision="withdrawn"}[10m]) > 0
  for: 0m
  datadog: sum(last_10m):sum:cfgstore.releases.decisions.count{decision:withdrawn} by {host}.as_count() > 0
ServicesUnpublished:
  severity: warning
  summary: A host cannot register its service instances.
  action: Read cfgstored's log on that host, and compare `cfgctl service local` with `cfgctl service find`.
  prometheus: cfgstore_services_unpublished == 1
  for: 5m
  datadog: min(last_5m):max:cfgstore.services.unpublished{*} by {host} > 0
