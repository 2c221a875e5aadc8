//! Network partitions.

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_store::Caller;

use super::proxy::Cut;
use super::support::{CONNECTED, CUT, Cluster, put, read, wait_for, write};

#[tokio::test]
async fn the_majority_continues_without_an_isolated_leader() {
    let cluster = Cluster::start_with_short_timeouts(3).await;
    let old = cluster.leader().await;
    write(cluster.member(old), "k", "1").await;
    cluster.isolate(old, CUT);
    let new = cluster.leader_except(Some(old)).await;
    assert_ne!(new, old);
    write(cluster.member(new), "k", "2").await;
    // The old leader must not serve its stale state.
    assert!(cluster.member(old).read_barrier().await.is_err());
    assert!(
        cluster
            .member(old)
            .propose(Caller::default(), put("k", "lost"))
            .await
            .is_err()
    );
    assert_eq!(read(cluster.member(old), "k").unwrap(), b"1");
    cluster.isolate(old, CONNECTED);
    wait_for("the old leader to catch up", || async {
        (read(cluster.member(old), "k")? == b"2").then_some(())
    })
    .await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn an_isolated_member_does_not_raise_the_term() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let term = cluster.member(leader).term();
    let follower = (leader + 1) % 3;
    // A new follower has no membership while the leader replaces its first entry, and would not campaign.
    write(cluster.member(follower), "k", "v").await;
    // A follower uses the Raft connection only to request votes.
    let unanswered = || {
        let peers = cluster.member(follower).stats().peers();
        assert_eq!(peers.len(), 2);
        peers
            .values()
            .map(|peer| peer.sent_failures.load(Relaxed))
            .min()
            .unwrap()
    };
    let before = unanswered();
    cluster.isolate(follower, CUT);
    for n in 0..200 {
        write(cluster.member(leader), &format!("k{n}"), "v").await;
    }
    wait_for("several failed elections", || async {
        (unanswered() >= before + 3).then_some(())
    })
    .await;
    cluster.isolate(follower, CONNECTED);
    wait_for("the member to catch up", || async {
        read(cluster.member(follower), "k199")
    })
    .await;
    assert_eq!(cluster.leader().await, leader);
    assert_eq!(cluster.member(follower).term(), term);
    cluster.shutdown().await;
}

/// The leader's requests are dropped, but it still receives the messages of the other members.
#[tokio::test]
async fn a_leader_that_cannot_send_is_replaced() {
    let cluster = Cluster::start_with_short_timeouts(3).await;
    let old = cluster.leader().await;
    write(cluster.member(old), "k", "1").await;
    let mute = Cut {
        inward: true,
        outward: false,
    };
    cluster.cut_from(old, mute);
    let new = wait_for("another leader", || async {
        let mut others = cluster.running().filter(|(number, _)| *number != old);
        others
            .find(|(_, member)| member.status().is_leader)
            .map(|(number, _)| number)
    })
    .await;
    write(cluster.member(new), "k", "2").await;
    cluster.cut_from(old, CONNECTED);
    let member = cluster.member(old);
    member.read_barrier().await.unwrap();
    assert_eq!(read(member, "k").unwrap(), b"2");
    cluster.shutdown().await;
}
