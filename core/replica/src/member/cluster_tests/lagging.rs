//! A member that responds to heartbeats but does not keep up with the log.

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_store::{Caller, Command, Compact, Retention, SetRetention};

use super::support::{Cluster, wait_for, write};

#[tokio::test]
async fn the_log_is_purged_although_a_follower_is_stuck() {
    let (cluster, disks) = Cluster::on_disks(|config| {
        config.segment_size_bytes = 256 << 10;
        config.snapshot_log_bytes = 64 << 10;
        config.max_log_bytes_for_followers = 64 << 10;
    })
    .await;
    let leader = cluster.leader().await;
    let stuck = (leader + 1) % 3;
    // The member stops acknowledging appends once its log segments are full.
    disks[stuck].set_capacity(Some(0));
    let apply = async |command| {
        let applied = cluster.member(leader).propose(Caller::default(), command).await;
        applied.unwrap().result.unwrap();
    };
    // The state stays small, so that the next snapshot is soon due.
    let prefix = Default::default();
    let retention = Some(Retention {
        count: 1,
        max_age_secs: 0,
        floor_revision: 0,
    });
    apply(Command::SetRetention(SetRetention { prefix, retention })).await;
    let value = "v".repeat(20_000);
    wait_for("the log to be purged", || async {
        let revision = write(cluster.member(leader), "k", &value).await;
        apply(Command::Compact(Compact { revision })).await;
        let reached = cluster.member(stuck).status().applied_index;
        (cluster.member(leader).status().purged_index > reached + 20).then_some(())
    })
    .await;
    disks[stuck].set_capacity(None);
    cluster.agree().await;
    assert!(cluster.member(stuck).stats().snapshots_installed.load(Relaxed) > 0);
    cluster.shutdown().await;
}
