//! Metrics of peer connections.

use super::support::{Cluster, wait_for, write};
use crate::PeerStats;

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
            let stats = cluster.member(member).stats();
            let peer = stats.peers.into_iter().find(|peer| peer.id == id);
            peer.filter(|peer: &PeerStats| peer.round_trip.counts.iter().sum::<u64>() > 0)
        })
        .await;
        for bytes in [peer.sent_bytes, peer.received_bytes] {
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
        let peer = stats.peers.iter().find(|peer| peer.id == id)?;
        (peer.sent_failures >= 20).then_some((stats.heartbeat_send_failures, peer.sent_failures))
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
