//! Every metric of cfgstore, except those that imitate etcd.
//!
//! The values of a label must come from a closed or configured set. A key, a user, a process or a revision is
//! never a label. After a change here, a test prints the new table for `docs/reference/metrics.md`.

use super::metric::{Kind, Metric, Unit};

/// Declares metrics as `STATIC: Kind<Unit> "name" [labels] "help";`.
macro_rules! catalog {
    ($($item:ident: $kind:ident<$unit:ident> $name:literal [$($label:ident),*] $help:literal;)*) => {
        $(#[doc = $help] pub static $item: Metric = Metric {
            name: concat!("cfgstore.", $name),
            kind: Kind::$kind,
            unit: Unit::$unit,
            labels: &[$(stringify!($label)),*],
            help: $help,
        };)*

        #[cfg(test)]
        static ALL: &[&Metric] = &[$(&$item),*];
    };
}

catalog! {
    // Every process
    BUILD_INFO: Gauge<Number> "build_info" [cfgstore_version, role]
        "Always 1. The role is member, agent or embedded.";
    EXPORT_DROPPED: Counter<Number> "export.dropped" [to]
        "Number of datagrams (to dogstatsd) or of metrics and spans (to otlp) that could not be sent.";
    CONNECTIONS_DROPPED: Counter<Number> "connections.dropped" [reason]
        "Number of client connections that were not served. The reason is timeout, tls, address_limit or connection_limit.";
    HOOK_RUNS: Counter<Number> "hook.runs" [hook, result]
        "Number of runs of --on-change commands, by key prefix. The result is success or failure.";
    AUDIT_EVENTS: Counter<Number> "audit.events" [event] "Number of logins, refusals and administrative calls.";
    AUDIT_OMITTED: Counter<Number> "audit.omitted" [event]
        "Number of events that exceeded the rate limit of the audit log.";
    CERTIFICATE_EXPIRY: Gauge<Seconds> "certificate.expiry.timestamp" [certificate]
        "Unix time at which a certificate in use expires.";
    CERTIFICATE_REMAINING: Gauge<Seconds> "certificate.remaining" [certificate]
        "Time until a certificate in use expires. It is negative afterwards.";

    // Health
    HEALTH: Gauge<Number> "health.level" [topic]
        "The worst finding of cfgctl cluster status on this member: 2 for a problem, 1 for a warning, and otherwise 0.";

    // Backups
    BACKUP_AGE: Gauge<Seconds> "backup.age" []
        "Time since this member's newest backup, or since 1970 if it has none. \
         It is absent if backups are off or the store is unused.";
    BACKUP_PROBLEMS: Gauge<Number> "backup.problems" [] "Number of problems with backups, which cfgctl status names.";

    // Hosts
    MIRROR_REVISION: Gauge<Number> "mirror.revision" [] "Revision that the processes of this host read.";
    MIRROR_GENERATION: Gauge<Number> "mirror.generation" [] "Generation of the mirror.";
    MIRROR_AGE: Gauge<Seconds> "mirror.age" []
        "Time since the mirror was last confirmed to be current, which normally happens every second.";
    MIRROR_LAG: Gauge<Number> "mirror.lag_revisions" []
        "Number of revisions that this process knows of and the mirror lacks.";
    MIRROR_FAILING: Gauge<Number> "mirror.failing" [] "Whether a mirror cannot be published.";
    MIRROR_RESTORED: Gauge<Number> "mirror.restored" [] "Whether the mirror holds a stored copy or a seed.";
    MIRROR_KEYS: Gauge<Number> "mirror.keys" [] "Number of keys in the mirror.";
    MIRROR_SIZE: Gauge<Bytes> "mirror.size" [] "Size of the mirror, plus the mirrors of --local-access rules.";
    MIRROR_PUBLISH: Histogram<Seconds> "mirror.publish.duration" [] "Time to publish one generation.";
    MIRROR_RELOADS: Counter<Number> "mirror.reloads" []
        "Number of full copies of the store that the mirror needed, including the first.";
    WRITE_VISIBLE: Histogram<Seconds> "write.visible.duration" []
        "Time that a committed write of this host waits for the mirror. The wait ends after one second.";
    CHANGE_LAG: Histogram<Seconds> "change.lag" []
        "Time from a change at the leader to its publication here. It is sampled, and depends on both clocks. \
         An agent samples it at most every 10 s, and not at all if its members are etcd.";
    UPSTREAM_CONNECTED: Gauge<Number> "upstream.connected" []
        "Whether the agent's watch on the members is open.";
    UPSTREAM_RECONNECTS: Counter<Number> "upstream.reconnects" []
        "Number of times that the agent reopened its watch on the members.";
    LOCKS_HELD: Gauge<Number> "locks.held" [] "Number of locks that processes of this host hold.";
    LOCKS_ACQUIRED: Counter<Number> "locks.acquired" [] "Number of locks acquired.";
    LOCKS_TIMED_OUT: Counter<Number> "locks.timed_out" [] "Number of waits for a lock that timed out.";
    LOCKS_LOST: Counter<Number> "locks.lost" [] "Number of locks that were lost while they were held.";
    LOCK_WAIT: Histogram<Seconds> "lock.wait.duration" []
        "Time until a lock was acquired or the wait for it timed out.";

    // Releases
    RELEASES_RUNNING: Gauge<Number> "releases.running" [] "Number of releases that run.";
    RELEASE_DECISIONS: Counter<Number> "releases.decisions" [decision]
        "Number of releases that canary analysis on this member has advanced, published or rolled back.";

    // Services
    SERVICE_INSTANCES: Gauge<Number> "services.instances" [status] "Number of instances that are registered on this host.";
    SERVICE_WRITES: Counter<Number> "services.writes" [] "Number of writes and deletions of this host's instances.";
    SERVICES_UNPUBLISHED: Gauge<Number> "services.unpublished" []
        "Whether the store lacks a change of this host's instances, or does not renew their lease.";
    SERVICE_BAD_FILES: Gauge<Number> "services.bad_files" [] "Number of files in --services-dir that are not applied.";

    // PHP pools
    PHP_PROCESSES: Gauge<Number> "php.processes" [pool]
        "Number of living processes that have read the store. In a thread-safe PHP, each thread counts.";
    PHP_REQUESTS: Counter<Number> "php.requests" [pool] "Number of requests that have ended.";
    PHP_ERRORS: Counter<Number> "php.request.errors" [pool]
        "Number of requests that ended with a fatal error, with exit(255) or with a status of 500 or more.";
    PHP_DURATION: Histogram<Seconds> "php.request.duration" [pool] "Time that a request occupies its worker.";
    PHP_MEMORY: Histogram<Bytes> "php.request.memory.peak" [pool]
        "Peak memory of a request, as memory_get_peak_usage() reports it.";
    PHP_READS: Counter<Number> "php.reads" [pool, result]
        "Number of reads. The result is hit, or miss if the key or path does not exist.";
    PHP_DECODES: Counter<Number> "php.decodes" [pool] "Number of values that reads had to decode.";
    PHP_EXCEPTIONS: Counter<Number> "php.exceptions" [pool, kind]
        "Number of exceptions of the extension, caught or not. The kind names the class, such as Timeout.";
    PHP_FLAG_ERRORS: Counter<Number> "php.flag.errors" [pool]
        "Number of evaluations that gave the default because of an error other than a missing flag.";
    PHP_REVISION: Gauge<Number> "php.revision" [pool]
        "Lowest revision that a running request holds, or else the newest one that the pool has used. \
         It is 0 if all reads fail, and absent if the pool has no processes.";
    PHP_VIEW_AGE: Gauge<Seconds> "php.view.age" [pool]
        "Time for which a running request has held a replaced revision, or 0. It may be up to five seconds too \
         low, and is absent if the pool has no processes.";
    LINKED_PROCESSES: Gauge<Number> "linked.processes" [environment, state]
        "Number of processes that use an environment. The state is current, outdated or unknown, as in `cfgctl env status`.";

    // Members
    STORE_REVISION: Gauge<Number> "store.revision" [] "Revision of the store. Locks also increase it.";
    STORE_KEYS: Gauge<Number> "store.keys" [] "Number of live keys.";
    STORE_LEASES: Gauge<Number> "store.leases" [] "Number of leases.";
    STORE_LIVE: Gauge<Bytes> "store.live_bytes" [] "Part of the quota that live keys and leases use.";
    STORE_HISTORY: Gauge<Bytes> "store.history_bytes" []
        "Part of the quota that old revisions use. Compaction frees it.";
    DISK: Gauge<Bytes> "disk.bytes" [part] "Size of the member's log, checkpoint and snapshot files.";
    DISK_FREE: Gauge<Bytes> "disk.free_bytes" [] "Free space in the file system of the data directory.";
    CHECKPOINT: Histogram<Seconds> "checkpoint.duration" [] "Time to write a checkpoint.";
    SNAPSHOTS_INSTALLED: Counter<Number> "snapshots.installed" []
        "Number of snapshots received from a leader and installed.";
    AUTH_ENABLED: Gauge<Number> "auth.enabled" [] "Whether authentication is enabled.";
    SECURE: Gauge<Number> "secure" [] "Whether the member runs with --secure.";
    ALARM: Gauge<Number> "alarm" [kind] "Whether the alarm nospace (quota or disk) or corrupt is active.";
    STALLED: Gauge<Number> "stalled" [kind] "Whether the member makes no progress, because of disk, lag, link, repair or replication.";
    LAST_CHANGE: Gauge<Seconds> "last_change.timestamp" []
        "Unix time of the newest change in the history, or 0. Locks and other leased keys do not count.";
    PEER_BEHIND: Gauge<Number> "peer.behind_entries" [To]
        "Number of log entries that a member lacks. Only the leader reports it.";
    SCHEMA_REFUSALS: Counter<Number> "schema.refusals" []
        "Number of writes to this member that violated a schema.";
    PREFIX_KEYS: Gauge<Number> "prefix.keys" [prefix] "Number of live keys with a prefix of --metrics-prefixes.";
    PREFIX_BYTES: Gauge<Bytes> "prefix.bytes" [prefix] "Size of the live keys with the prefix and their values.";
    PREFIX_CHANGES: Counter<Number> "prefix.changes" [prefix] "Number of puts and deletes of keys with the prefix.";
    NOTIFICATIONS_DELIVERED: Counter<Number> "notifications.delivered" [rule]
        "Number of notifications delivered.";
    NOTIFICATIONS_FAILED: Counter<Number> "notifications.failed" [rule] "Number of failed delivery attempts.";
    NOTIFICATIONS_FAILING: Gauge<Number> "notifications.failing" [rule]
        "Whether the last delivery attempt failed.";
    NOTIFICATIONS_DEAD_LETTERS: Gauge<Number> "notifications.dead_letters" [rule]
        "Number of abandoned notifications kept as dead letters.";
    NOTIFICATIONS_LAG: Gauge<Number> "notifications.lag_revisions" [rule]
        "Number of revisions that the rule has not processed yet.";

    // Members with --listen-zookeeper-urls
    ZOOKEEPER_SERVING: Gauge<Number> "zookeeper.serving" []
        "Whether this member accepts ZooKeeper sessions.";
    ZOOKEEPER_CONNECTIONS: Gauge<Number> "zookeeper.connections" []
        "Number of ZooKeeper connections to this member.";
    ZOOKEEPER_WATCHES: Gauge<Number> "zookeeper.watches" []
        "Number of ZooKeeper watches on this member.";
    ZOOKEEPER_REQUESTS: Counter<Number> "zookeeper.requests" []
        "Number of ZooKeeper requests, including pings.";
    ZOOKEEPER_SESSIONS: Gauge<Number> "zookeeper.sessions" []
        "Number of ZooKeeper sessions in the cluster.";
    ZOOKEEPER_NODES: Gauge<Number> "zookeeper.nodes" []
        "Number of ZooKeeper nodes, including implied ones.";
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    /// The labels to which Datadog or Prometheus give a meaning of their own.
    const RESERVED_LABELS: &str = "cluster cluster_name clustername cluster_id clusterid env host hostname \
                                   host_name service version instance job le";

    #[test]
    fn names_are_unique_and_no_label_is_reserved() {
        let mut names = HashSet::new();
        for metric in ALL {
            assert!(names.insert(metric.prometheus_name()), "{metric:?}");
            let mut reserved = RESERVED_LABELS.split(' ');
            assert!(
                !reserved.any(|label| metric.labels.contains(&label)),
                "{metric:?}"
            );
        }
    }

    #[test]
    fn the_reference_lists_exactly_these_metrics() {
        let mut table =
            "| Prometheus | Datadog | kind | labels | meaning |\n|---|---|---|---|---|\n".to_owned();
        for metric in ALL {
            let (name, dotted) = (metric.prometheus_name(), metric.datadog_name());
            let (kind, labels, help) = (metric.kind.name(), metric.labels.join(", "), metric.help);
            table += &format!("| `{name}` | `{dotted}` | {kind} | {labels} | {help} |\n");
        }
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/metrics.md");
        let reference = std::fs::read_to_string(path).unwrap();
        assert!(
            reference.ends_with(&table),
            "docs/reference/metrics.md must end with this table:\n{table}"
        );
    }
}
