//! Members of different clusters.

use std::sync::atomic::Ordering::Relaxed;

use crate::Bootstrap;

use super::support::{Cluster, read, write};

#[tokio::test]
async fn a_member_of_another_cluster_is_kept_out() {
    let mut cluster = Cluster::prepare(3);
    cluster.open(0).await;
    cluster.open(1).await;
    let mut config = cluster.config(2);
    let Bootstrap::New { token, .. } = &mut config.bootstrap else {
        unreachable!("these clusters are new")
    };
    *token = "another".to_owned();
    cluster.open_with(2, config).await;
    let leader = cluster.leader_except(Some(2)).await;
    for n in 0..50 {
        write(cluster.member(leader), &format!("k{n}"), "v").await;
    }
    let stranger = cluster.member(2);
    assert_ne!(
        stranger.status().group_id,
        cluster.member(leader).status().group_id
    );
    assert!(!stranger.has_leader());
    assert!(read(stranger, "k0").is_none());
    let peers = stranger.stats().peers();
    assert!(peers.values().all(|peer| !peer.active.load(Relaxed)));
    cluster.shutdown().await;
}
