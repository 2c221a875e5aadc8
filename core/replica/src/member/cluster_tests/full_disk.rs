//! Clusters in which some members have full disks.

use cfgstore_store::{Caller, Command, DeleteRange};

use super::support::{Cluster, put, wait_for, write};
use crate::ProposeError;
use crate::disk::sim::SimDisk;

/// Writes through `leader` until `member` has no space for its next log segment.
async fn fill(cluster: &Cluster, disks: &[SimDisk], member: usize, leader: usize) {
    disks[member].set_capacity(Some(0));
    let value = "v".repeat(20_000);
    wait_for("the full disk to be noticed", || async {
        let leader = cluster.member(leader);
        match leader.propose(Caller::default(), put("k", &value)).await {
            Ok(_) | Err(ProposeError::NoSpace | ProposeError::FollowerFull) => {}
            Err(error) => panic!("{error}"),
        }
        cluster.member(member).status().no_space.then_some(())
    })
    .await;
}

async fn start() -> (Cluster, Vec<SimDisk>) {
    Cluster::on_disks(|config| config.segment_size_bytes = 512 << 10).await
}

#[tokio::test]
async fn writes_continue_while_a_majority_has_free_space() {
    let (cluster, disks) = start().await;
    let first = cluster.leader().await;
    fill(&cluster, &disks, first, first).await;
    let second = wait_for("a leader with free space", || async {
        let leader = cluster.leader_except(Some(first)).await;
        (leader != first).then_some(leader)
    })
    .await;
    write(cluster.member(second), "k", "v").await;
    assert!(cluster.member(second).full_voters().is_empty());

    let another = (0..3).find(|member| ![first, second].contains(member)).unwrap();
    fill(&cluster, &disks, another, second).await;
    let id = |member| cluster.member(member).status().member_id;
    let mut full = [id(first), id(another)];
    full.sort_unstable();
    wait_for("the leader to know of both", || async {
        (cluster.member(second).full_voters() == full).then_some(())
    })
    .await;
    disks.iter().for_each(|disk| disk.set_capacity(None));
    wait_for("the leader to see the free space", || async {
        cluster.member(second).full_voters().is_empty().then_some(())
    })
    .await;
    write(cluster.member(second), "k", "v").await;
    cluster.agree().await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_follower_with_a_full_disk_forwards_deletes() {
    let (cluster, disks) = start().await;
    let leader = cluster.leader().await;
    let full = (leader + 1) % 3;
    write(cluster.member(leader), "old", "v").await;
    fill(&cluster, &disks, full, leader).await;
    let delete = Command::DeleteRange(DeleteRange {
        key: "old".into(),
        ..DeleteRange::default()
    });
    while !cluster.member(full).0.space.is_short(delete.grows()) {
        write(cluster.member(leader), "k", &"v".repeat(5_000)).await;
    }
    let refused = cluster
        .member(full)
        .propose(Caller::default(), put("new", "v"))
        .await;
    assert_eq!(refused.unwrap_err(), ProposeError::FollowerFull);
    // The follower may have no space for the entry, and then never sees the result.
    let forwarded = cluster.member(full).propose(Caller::default(), delete);
    let deleted = wait_for("the key to be deleted", || async {
        let state = cluster.member(leader).state();
        state.get(b"old").is_none().then_some(())
    });
    tokio::select! {
        response = forwarded => drop(response.unwrap()),
        () = deleted => {}
    }
    disks.iter().for_each(|disk| disk.set_capacity(None));
    cluster.agree().await;
    cluster.shutdown().await;
}
