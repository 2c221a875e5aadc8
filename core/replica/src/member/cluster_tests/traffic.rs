//! Metrics of peer connections.

use std::sync::atomic::Ordering::Relaxed;

use super::support::{Cluster, wait_for, write};

/// Both ends of a connection count both directions, whichever of them makes the calls.
#[tokio::test]
async fn bytes_are_counted_at_both_ends_and_round_trips_too() {
    const VALUE_BYTES: usize = 100_000;
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    // The value travels to the leader and returns in a log entry.
    write(cluster.member(follower), "k", &"v".repeat(VALUE_BYTES)).await;
    for (member, other) in [(leader, follower), (follower, leader)] {
        let id = cluster.member(other).status().member_id;
        let peer = wait_for("a round trip", || async {
            let peer = cluster.member(member).stats().peers().remove(&id);
            peer.filter(|peer| peer.round_trip.read().count() > 0)
        })
        .await;
        for bytes in [peer.sent_bytes.load(Relaxed), peer.received_bytes.load(Relaxed)] {
            assert!(bytes > VALUE_BYTES as u64, "{member} of {other}: {peer:?}");
        }
    }
    cluster.shutdown().await;
}

/// Otherwise a member that is down would look like an overloaded leader.
#[tokio::test]
async fn heartbeats_to_a_member_that_is_down_are_not_late() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let down = (leader + 1) % 3;
    let id = cluster.member(down).status().member_id;
    cluster.end(down).await;
    let (late, failed) = wait_for("calls to fail", || async {
        let stats = cluster.member(leader).stats();
        let peer = stats.peers().remove(&id)?;
        (peer.sent_failures.load(Relaxed) >= 20).then_some((
            stats.heartbeat_send_failures.load(Relaxed),
            peer.sent_failures.load(Relaxed),
        ))
    })
    .await;
    write(cluster.member(leader), "k", "v").await;
    wait_for("the member to be reported as behind", || async {
        let behind = cluster.member(leader).unreplicated_entries();
        behind
            .into_iter()
            .find(|&(peer, entries)| peer == id && entries > 0)
    })
    .await;
    assert!(late < failed, "{late} of {failed}");
    cluster.shutdown().await;
}
