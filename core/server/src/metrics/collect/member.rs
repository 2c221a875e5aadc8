//! Metrics about the member: its role, Raft, leases and the disk.

use cfgstore_replica::{Bootstrap, Histogram, MemberStats, MemberStatus};

use super::{MAINTENANCE, durations};
use crate::context::Context;
use crate::metrics::page::Page;
use crate::service::{ETCD_API_VERSION, ETCD_CLUSTER_VERSION};

pub(super) fn server(page: &mut Page, ctx: &Context, status: &MemberStatus, stats: &MemberStats) {
    let id = format!("{:x}", status.member_id);
    page.info(
        "etcd_server_version",
        "Version of etcd that is spoken.",
        "server_version",
        ETCD_API_VERSION,
    );
    page.info(
        "etcd_cluster_version",
        "Version that all members speak.",
        "cluster_version",
        ETCD_CLUSTER_VERSION,
    );
    page.info("etcd_server_id", "Id of this member.", "server_id", &id);
    page.info(
        "etcd_server_go_version",
        "Not written in Go.",
        "server_go_version",
        "none",
    );
    let name = "cfgstore_build_info";
    let role = match ctx.config.bootstrap {
        Bootstrap::Alone => "embedded",
        _ => "member",
    };
    page.family(name, "gauge", "Version of cfgstored, and what the process is.");
    // Not "version", which monitoring systems use for that of the application.
    let labels = [("cfgstore_version", env!("CARGO_PKG_VERSION")), ("role", role)];
    page.sample(name, &labels, 1);
    let mut flag = |name, help, on: bool| page.gauge(name, help, u8::from(on));
    flag(
        "etcd_server_has_leader",
        "Whether this member knows a leader.",
        status.leader_id.is_some(),
    );
    flag(
        "etcd_server_is_leader",
        "Whether this member leads.",
        status.is_leader,
    );
    flag(
        "etcd_server_is_learner",
        "Whether this member has no vote.",
        status.is_learner,
    );
    let mut counter = |name, help, value: u64| page.counter(name, help, value);
    counter(
        "etcd_server_leader_changes_seen_total",
        "Changes of the leader seen.",
        stats.leader_changes,
    );
    counter(
        "etcd_server_proposals_failed_total",
        "Proposals that failed.",
        stats.proposals_failed,
    );
    counter(
        "etcd_server_slow_apply_total",
        "Entries that took long to apply.",
        stats.slow_applies,
    );
    counter(
        "etcd_server_slow_read_indexes_total",
        "Confirmations of leadership that took long.",
        stats.read_indexes_slow,
    );
    counter(
        "etcd_server_read_indexes_failed_total",
        "Confirmations of leadership that failed.",
        stats.read_indexes_failed,
    );
    counter(
        "etcd_server_heartbeat_send_failures_total",
        "Heartbeats that this member sent late.",
        stats.heartbeat_send_failures,
    );
    counter(
        "etcd_server_learner_promote_successes",
        "Learners promoted while this member led.",
        stats.learner_promotions,
    );
    counter(
        "etcd_debugging_lease_granted_total",
        "Leases granted.",
        stats.leases_granted,
    );
    counter(
        "etcd_debugging_lease_revoked_total",
        "Leases revoked or expired.",
        stats.leases_revoked,
    );
    counter(
        "etcd_debugging_lease_renewed_total",
        "Leases renewed by the leader.",
        stats.leases_renewed,
    );
    // Gauges in etcd, too, whatever their names say.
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
        "Proposals under way.",
        stats.proposals_pending,
    );
    gauge(
        "etcd_server_quota_backend_bytes",
        "Size of the data above which puts are refused.",
        ctx.config.quota_backend_bytes,
    );
    gauge(
        "etcd_server_snapshot_apply_in_progress_total",
        "Snapshots being installed.",
        stats.snapshot_installs_in_progress,
    );
    // etcd does not count those that are done.
    page.counter(
        "cfgstore_snapshots_installed_total",
        "Snapshots of a leader that took the place of this member's state.",
        stats.snapshots_installed,
    );
    let labels = [("version", "v3"), ("op", "Entry"), ("success", "true")];
    page.family(
        "etcd_server_apply_duration_seconds",
        "histogram",
        "How long it takes to apply an entry.",
    );
    page.histogram_sample("etcd_server_apply_duration_seconds", &labels, &stats.apply);
}

pub(super) fn disk(page: &mut Page, ctx: &Context, status: &MemberStatus, stats: &MemberStats) {
    let mut histogram = |name, help, histogram: &Histogram| page.histogram(name, help, histogram);
    histogram(
        "etcd_disk_wal_fsync_duration_seconds",
        "How long it takes to sync the log.",
        &stats.wal_fsync,
    );
    histogram(
        "etcd_disk_backend_commit_duration_seconds",
        "How long applying an entry holds up the next one.",
        &stats.backend_commit,
    );
    histogram(
        "cfgstore_checkpoint_duration_seconds",
        "How long it takes to write a checkpoint.",
        &stats.checkpoint,
    );
    for name in [
        "etcd_disk_backend_snapshot_duration_seconds",
        "etcd_snap_db_save_total_duration_seconds",
        "etcd_snap_db_fsync_duration_seconds",
        "etcd_snap_fsync_duration_seconds",
    ] {
        histogram(
            name,
            "How long it takes to write a snapshot file, with its sync.",
            &stats.snapshot_save,
        );
    }
    // The log is written and synced in one step, which is timed as the sync.
    histogram(
        "etcd_disk_wal_write_duration_seconds",
        "Timed together with the sync of the log.",
        &Histogram::default(),
    );
    histogram(
        "etcd_disk_backend_defrag_duration_seconds",
        "How long Defragment takes.",
        &durations(ctx, MAINTENANCE, "Defragment", true),
    );
    let defragment = ctx.metrics.calls.of(&format!("{MAINTENANCE}Defragment"));
    page.gauge(
        "etcd_disk_defrag_inflight",
        "Whether Defragment is under way.",
        u8::from(defragment.is_some_and(|counts| counts.open() > 0)),
    );
    let name = "cfgstore_disk_bytes";
    page.family(name, "gauge", "Size of the files.");
    let usage = &status.disk_usage;
    for (part, bytes) in [
        ("checkpoint", usage.checkpoint_bytes),
        ("log", usage.log_bytes),
        ("snapshot", usage.snapshot_bytes),
    ] {
        page.sample(name, &[("part", part)], bytes);
    }
    page.gauge(
        "etcd_disk_wal_write_bytes_total",
        "Bytes written to the log.",
        status.log_bytes_written,
    );
}
