//! Clusters in which members were restored from different backups, or not all members were restored.

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_store::{Ancestor, Caller, Store};

use super::support::{Cluster, put, read, wait_for, write};

/// Returns a store restored from a backup of this cluster.
fn backup(cluster_id: u64) -> Store {
    let mut store = Store::new();
    for n in 0..50 {
        let put = put(&format!("k{n}"), &cluster_id.to_string());
        store.apply(0, &Caller::default(), &put).unwrap();
    }
    let revision = store.state().revision();
    store.succeed(Ancestor {
        cluster_id,
        revision,
        backup: 0,
    });
    store
}

#[tokio::test]
async fn a_member_that_was_not_restored_is_sent_the_data() {
    // The token determines the member ids, which influence who wins an election.
    for round in 0..3 {
        let mut cluster = Cluster::prepare(3);
        cluster.token = format!("restored-{round}");
        let unrestored = round;
        for member in (0..3).filter(|member| *member != unrestored) {
            crate::restore(&cluster.config(member), &backup(7)).unwrap();
        }
        // The member that was not restored starts first.
        for member in [unrestored, (unrestored + 1) % 3, (unrestored + 2) % 3] {
            cluster.open(member).await;
        }
        let leader = cluster.leader().await;
        write(cluster.member(leader), "after", "v").await;
        wait_for("the data to be everywhere", || async {
            let has_all = |number| {
                let member = cluster.member(number);
                member.state().key_count() == 51 && read(member, "after").is_some()
            };
            (0..3).all(has_all).then_some(())
        })
        .await;
        let cluster_ids: Vec<u64> = cluster.running().map(|(_, member)| member.cluster_id()).collect();
        assert!(
            cluster_ids.iter().all(|id| *id == cluster_ids[0]),
            "{cluster_ids:?}"
        );
        assert_ne!(cluster_ids[0], cluster.member(leader).status().group_id);
        cluster.shutdown().await;
    }
}

/// Only one member of three is restored, so a majority starts without data.
#[tokio::test]
async fn a_restored_member_keeps_its_data_when_the_cluster_is_empty() {
    let mut cluster = Cluster::prepare(3);
    crate::restore(&cluster.config(0), &backup(7)).unwrap();
    cluster.open(1).await;
    cluster.open(2).await;
    let leader = cluster.leader().await;
    write(cluster.member(leader), "k0", "new").await;
    cluster.agree().await;
    cluster.open(0).await;
    let refused = |member: usize| {
        let peers = cluster.member(member).stats().peers();
        let id = cluster.member(0).status().member_id;
        peers.get(&id).is_some_and(|peer| !peer.active.load(Relaxed))
    };
    for n in 0..20 {
        write(cluster.member(leader), &format!("n{n}"), "v").await;
    }
    assert!(refused(leader));
    assert_eq!(read(cluster.member(0), "k0").unwrap(), b"7");
    assert_eq!(cluster.member(0).state().key_count(), 50);
    assert!(!cluster.member(0).has_leader());
    cluster.shutdown().await;
}

#[tokio::test]
async fn members_of_two_backups_do_not_mix() {
    let mut cluster = Cluster::prepare(3);
    for (member, cluster_id) in [(0, 7), (1, 7), (2, 8)] {
        crate::restore(&cluster.config(member), &backup(cluster_id)).unwrap();
        cluster.open(member).await;
    }
    let leader = cluster.leader_except(Some(2)).await;
    for n in 0..20 {
        write(cluster.member(leader), &format!("n{n}"), "v").await;
    }
    assert_eq!(read(cluster.member(2), "k0").unwrap(), b"8");
    assert_eq!(cluster.member(2).state().key_count(), 50);
    cluster.shutdown().await;
}
