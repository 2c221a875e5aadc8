//! Metrics about the member: its role, Raft, leases and the disk.

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_replica::{Counters, Histogram, MemberStatus};

use super::{MAINTENANCE, durations};
use crate::config::{ETCD_API_VERSION, ETCD_CLUSTER_VERSION};
use crate::context::Context;
use crate::metrics::page::Page;

pub(super) fn server(page: &mut Page, ctx: &Context, status: &MemberStatus, stats: &Counters) {
    let id = format!("{:x}", status.member_id);
    page.info(
        "etcd_server_version",
        "Version of the etcd API that this member serves.",
        "server_version",
        ETCD_API_VERSION,
    );
    page.info(
        "etcd_cluster_version",
        "Version of the etcd API that the cluster serves.",
        "cluster_version",
        ETCD_CLUSTER_VERSION,
    );
    page.info("etcd_server_id", "Id of this member.", "server_id", &id);
    page.info(
        "etcd_server_go_version",
        "Placeholder for compatibility with etcd; cfgstored does not use Go.",
        "server_go_version",
        "none",
    );
    let mut flag = |name, help, on: bool| page.gauge(name, help, u8::from(on));
    flag(
        "etcd_server_has_leader",
        "Whether this member knows a leader.",
        status.leader_id.is_some(),
    );
    flag(
        "etcd_server_is_leader",
        "Whether this member is the leader.",
        status.is_leader,
    );
    flag(
        "etcd_server_is_learner",
        "Whether this member is a learner.",
        status.is_learner,
    );
    let mut counter = |name, help, value: u64| page.counter(name, help, value);
    counter(
        "etcd_server_leader_changes_seen_total",
        "Number of leader changes seen.",
        stats.leader_changes.load(Relaxed),
    );
    counter(
        "etcd_server_proposals_failed_total",
        "Number of failed proposals.",
        stats.proposals_failed.load(Relaxed),
    );
    counter(
        "etcd_server_slow_apply_total",
        "Number of log entries that were slow to apply.",
        stats.slow_applies.load(Relaxed),
    );
    counter(
        "etcd_server_slow_read_indexes_total",
        "Number of slow read index requests.",
        stats.read_indexes_slow.load(Relaxed),
    );
    counter(
        "etcd_server_read_indexes_failed_total",
        "Number of failed read index requests.",
        stats.read_indexes_failed.load(Relaxed),
    );
    counter(
        "etcd_server_heartbeat_send_failures_total",
        "Number of heartbeats that this member sent late.",
        stats.heartbeat_send_failures.load(Relaxed),
    );
    counter(
        "etcd_server_learner_promote_successes",
        "Number of learners promoted while this member was the leader.",
        stats.learner_promotions.load(Relaxed),
    );
    // These are gauges in etcd too, despite their names.
    let mut gauge = |name, help, value: u64| page.gauge(name, help, value);
    gauge(
        "etcd_server_proposals_committed_total",
        "Index of the last entry committed.",
        status.committed_index,
    );
    gauge(
        "etcd_server_proposals_applied_total",
        "Index of the last entry applied.",
        status.applied_index,
    );
    gauge(
        "etcd_server_proposals_pending",
        "Number of pending proposals.",
        stats.proposals_pending.load(Relaxed),
    );
    gauge(
        "etcd_server_quota_backend_bytes",
        "Data size in bytes above which puts are rejected.",
        ctx.config.quota_backend_bytes,
    );
    gauge(
        "etcd_server_snapshot_apply_in_progress_total",
        "Number of snapshots being installed.",
        stats.snapshot_installs_in_progress.load(Relaxed),
    );
    let name = "etcd_server_learner_promote_failures";
    page.family(
        name,
        "counter",
        "Number of failed promotions while this member was the leader.",
    );
    page.sample(
        name,
        &[("Reason", "any")],
        stats.learner_promotions_failed.load(Relaxed),
    );
    let labels = [("version", "v3"), ("op", "Entry"), ("success", "true")];
    page.family(
        "etcd_server_apply_duration_seconds",
        "histogram",
        "Latency of applying a log entry.",
    );
    page.histogram_sample("etcd_server_apply_duration_seconds", &labels, &stats.apply.read());
}

pub(super) fn features(page: &mut Page) {
    let name = "etcd_server_feature_enabled";
    page.family(
        name,
        "gauge",
        "Always 0, because etcd's feature gates have no effect.",
    );
    for (feature, stage) in [
        ("CompactHashCheck", "ALPHA"),
        ("InitialCorruptCheck", "ALPHA"),
        ("LeaseCheckpoint", "ALPHA"),
        ("LeaseCheckpointPersist", "ALPHA"),
        ("SetMemberLocalAddr", "ALPHA"),
        ("StopGRPCServiceOnDefrag", "ALPHA"),
        ("TxnModeWriteWithSharedBuffer", "BETA"),
    ] {
        page.sample(name, &[("name", feature), ("stage", stage)], 0);
    }
}

pub(super) fn leases(page: &mut Page, stats: &Counters) {
    page.counter(
        "etcd_debugging_lease_granted_total",
        "Number of leases granted.",
        stats.leases_granted.load(Relaxed),
    );
    page.counter(
        "etcd_debugging_lease_revoked_total",
        "Number of leases revoked or expired.",
        stats.leases_revoked.load(Relaxed),
    );
    page.counter(
        "etcd_debugging_lease_renewed_total",
        "Number of lease renewals handled as the leader.",
        stats.leases_renewed.load(Relaxed),
    );
    // etcd uses the first name, and Datadog's check also knows the second.
    for name in [
        "etcd_debugging_server_lease_expired_total",
        "etcd_server_lease_expired_total",
    ] {
        page.counter(
            name,
            "Number of leases that expired while this member was the leader.",
            stats.leases_expired.load(Relaxed),
        );
    }
    page.histogram(
        "etcd_debugging_lease_ttl_total",
        "TTLs of the granted leases in seconds.",
        &stats.lease_ttl.read(),
    );
}

pub(super) fn disk(page: &mut Page, ctx: &Context, status: &MemberStatus, stats: &Counters) {
    let mut histogram = |name, help, histogram: &Histogram| page.histogram(name, help, histogram);
    histogram(
        "etcd_disk_wal_fsync_duration_seconds",
        "Latency of writing and syncing the write-ahead log.",
        &stats.wal_fsync.read(),
    );
    histogram(
        "etcd_disk_backend_commit_duration_seconds",
        "Time for which applying a log entry delays the next one.",
        &stats.backend_commit.read(),
    );
    for name in [
        "etcd_disk_backend_snapshot_duration_seconds",
        "etcd_snap_db_save_total_duration_seconds",
        "etcd_snap_db_fsync_duration_seconds",
        "etcd_snap_fsync_duration_seconds",
    ] {
        histogram(
            name,
            "Duration of writing and syncing a snapshot file.",
            &stats.snapshot_save.read(),
        );
    }
    // The log is written and synced in one step, which is timed as the sync.
    histogram(
        "etcd_disk_wal_write_duration_seconds",
        "Always empty; writes are included in the fsync latency.",
        &Histogram::default(),
    );
    histogram(
        "etcd_disk_backend_defrag_duration_seconds",
        "Latency of Defragment calls.",
        &durations(ctx, MAINTENANCE, "Defragment", true),
    );
    let defragment = ctx.metrics.calls.of(&format!("{MAINTENANCE}Defragment"));
    page.gauge(
        "etcd_disk_defrag_inflight",
        "Whether a Defragment call is in progress.",
        u8::from(defragment.is_some_and(|counts| counts.open() > 0)),
    );
    page.gauge(
        "etcd_disk_wal_write_bytes_total",
        "Bytes written to the log.",
        status.log_bytes_written,
    );
}
