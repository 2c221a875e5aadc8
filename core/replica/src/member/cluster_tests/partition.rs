//! Network partitions.

use cfgstore_store::Caller;
use cfgstore_test_support::Loss;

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

/// The leader's requests are dropped, but it still receives the messages of the other members.
#[tokio::test]
async fn a_leader_that_cannot_send_is_replaced() {
    let cluster = Cluster::start_with_short_timeouts(3).await;
    let old = cluster.leader().await;
    write(cluster.member(old), "k", "1").await;
    let mute = Loss {
        requests: true,
        responses: false,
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
