//! Writes the metrics about this member of the cluster: its role, Raft, leases and the disk. They have etcd's names, so
//! that dashboards for etcd work unchanged.
//!
//! A `Page` is the response to one scrape by Prometheus. In `table!`, each entry has the form `TYPE "NAME" = VALUE,
//! "HELP";`. A metric with labels is declared with `page.family`, and gets its values with `page.sample`.

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_replica::{Counters, Histogram, MemberStatus};
use cfgstore_server_base::config::ETCD_API_VERSION;
use cfgstore_server_base::metrics::page::{Page, table};

use super::{MAINTENANCE, call_latencies};
use crate::config::ETCD_CLUSTER_VERSION;
use crate::context::Context;

/// Writes the versions, the member's role in Raft, and the counts of proposals.
pub(super) fn write_server_metrics(page: &mut Page, ctx: &Context, status: &MemberStatus, stats: &Counters) {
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

    table! { page:
        gauge "etcd_server_has_leader" = u8::from(status.leader_id.is_some()),
            "Whether this member knows a leader.";
        gauge "etcd_server_is_leader" = u8::from(status.is_leader),
            "Whether this member is the leader.";
        gauge "etcd_server_is_learner" = u8::from(status.is_learner),
            "Whether this member is a learner.";
        counter "etcd_server_leader_changes_seen_total" = stats.leader_changes.load(Relaxed),
            "Number of leader changes seen.";
        counter "etcd_server_proposals_failed_total" = stats.proposals_failed.load(Relaxed),
            "Number of failed proposals.";
        counter "etcd_server_slow_apply_total" = stats.slow_applies.load(Relaxed),
            "Number of log entries that were slow to apply.";
        counter "etcd_server_slow_read_indexes_total" = stats.read_indexes_slow.load(Relaxed),
            "Number of slow read index requests.";
        counter "etcd_server_read_indexes_failed_total" = stats.read_indexes_failed.load(Relaxed),
            "Number of failed read index requests.";
        counter "etcd_server_heartbeat_send_failures_total" = stats.heartbeat_send_failures.load(Relaxed),
            "Number of heartbeats that this member sent late.";
        counter "etcd_server_learner_promote_successes" = stats.learner_promotions.load(Relaxed),
            "Number of learners promoted while this member was the leader.";
        // These are gauges in etcd too, despite their names.
        gauge "etcd_server_proposals_committed_total" = status.committed_index,
            "Index of the last entry committed.";
        gauge "etcd_server_proposals_applied_total" = status.applied_index,
            "Index of the last entry applied.";
        gauge "etcd_server_proposals_pending" = stats.proposals_pending.load(Relaxed),
            "Number of pending proposals.";
        gauge "etcd_server_quota_backend_bytes" = ctx.config.quota_backend_bytes,
            "Data size in bytes above which puts are rejected.";
        gauge "etcd_server_snapshot_apply_in_progress_total" = stats.snapshot_installs_in_progress.load(Relaxed),
            "Number of snapshots being installed.";
    }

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

    // etcd splits this histogram by these labels. Here all log entries count in one series.
    let labels = [("version", "v3"), ("op", "Entry"), ("success", "true")];
    page.family(
        "etcd_server_apply_duration_seconds",
        "histogram",
        "Latency of applying a log entry.",
    );
    page.histogram_sample("etcd_server_apply_duration_seconds", &labels, &stats.apply.read());
}

/// Writes etcd's feature gates, all as disabled.
pub(super) fn write_feature_gates(page: &mut Page) {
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

/// Writes the counts of leases, and the histogram of their TTLs.
pub(super) fn write_lease_metrics(page: &mut Page, stats: &Counters) {
    table! { page:
        counter "etcd_debugging_lease_granted_total" = stats.leases_granted.load(Relaxed),
            "Number of leases granted.";
        counter "etcd_debugging_lease_revoked_total" = stats.leases_revoked.load(Relaxed),
            "Number of leases revoked or expired.";
        counter "etcd_debugging_lease_renewed_total" = stats.leases_renewed.load(Relaxed),
            "Number of lease renewals handled as the leader.";
    }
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
    table! { page:
        histogram "etcd_debugging_lease_ttl_total" = &stats.lease_ttl.read(),
            "TTLs of the granted leases in seconds.";
    }
}

/// Writes the metrics of the write-ahead log, snapshots and defragmentation.
pub(super) fn write_disk_metrics(page: &mut Page, ctx: &Context, status: &MemberStatus, stats: &Counters) {
    table! { page:
        histogram "etcd_disk_wal_fsync_duration_seconds" = &stats.wal_fsync.read(),
            "Latency of writing and syncing the write-ahead log.";
        histogram "etcd_disk_backend_commit_duration_seconds" = &stats.backend_commit.read(),
            "Time for which applying a log entry delays the next one.";
    }
    // One measurement stands for all four of etcd's histograms about snapshots.
    for name in [
        "etcd_disk_backend_snapshot_duration_seconds",
        "etcd_snap_db_save_total_duration_seconds",
        "etcd_snap_db_fsync_duration_seconds",
        "etcd_snap_fsync_duration_seconds",
    ] {
        page.histogram(
            name,
            "Duration of writing and syncing a snapshot file.",
            &stats.snapshot_save.read(),
        );
    }
    let successful = true;
    table! { page:
        // The log is written and synced in one step, which is timed as the sync.
        histogram "etcd_disk_wal_write_duration_seconds" = &Histogram::default(),
            "Always empty; writes are included in the fsync latency.";
        histogram "etcd_disk_backend_defrag_duration_seconds" = &call_latencies(ctx, MAINTENANCE, "Defragment", successful),
            "Latency of Defragment calls.";
    }
    let defragment = ctx.metrics.calls.of(&format!("{MAINTENANCE}Defragment"));
    table! { page:
        gauge "etcd_disk_defrag_inflight" = u8::from(defragment.is_some_and(|counts| counts.open() > 0)),
            "Whether a Defragment call is in progress.";
        gauge "etcd_disk_wal_write_bytes_total" = status.log_bytes_written,
            "Bytes written to the log.";
    }
}
