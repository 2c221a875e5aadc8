//! Recovery of a cluster whose majority is permanently lost.

use cfgstore_store::Caller;
use cfgstore_store::tree::TreeCommand;

use super::support::{Cluster, put, read, wait_for, write};

#[tokio::test]
async fn a_forced_member_continues_alone_and_refuses_former_members() {
    let mut cluster = Cluster::start_with_short_timeouts(3).await;
    let leader = cluster.leader().await;
    let survivor = (leader + 1) % 3;
    write(cluster.member(survivor), "before", "v").await;
    let enable = TreeCommand::Enable {
        prefix: "".into(),
        limit: 100,
    };
    let enabled = cluster
        .member(survivor)
        .propose(Caller::internal(), enable.into())
        .await;
    enabled.unwrap().result.unwrap();
    let (before, old_id) = (
        cluster.member(survivor).state(),
        cluster.member(survivor).cluster_id(),
    );
    cluster.agree().await;
    for member in 0..3 {
        cluster.end(member).await;
    }

    let mut config = cluster.config(survivor);
    config.force_new_cluster = true;
    cluster.open_with(survivor, config.clone()).await;
    assert_eq!(cluster.member(survivor).members().len(), 1);
    assert_eq!(read(cluster.member(survivor), "before").unwrap(), b"v");
    let (state, new_id) = (
        cluster.member(survivor).state(),
        cluster.member(survivor).cluster_id(),
    );
    assert!(state.tree().is_some() && new_id != old_id);
    assert_eq!(state.ancestors()[0].cluster_id, old_id);
    assert_eq!(state.compact_revision(), before.revision() + 1_000_000_000);
    write(cluster.member(survivor), "after", "v").await;
    cluster.end(survivor).await;

    // A flag that was left in the settings does not replace the store again.
    cluster.open_with(survivor, config).await;
    assert_eq!(cluster.member(survivor).cluster_id(), new_id);
    cluster.end(survivor).await;

    // Later starts do not use the flag.
    cluster.open(survivor).await;
    assert_eq!(read(cluster.member(survivor), "after").unwrap(), b"v");
    let revision = write(cluster.member(survivor), "later", "v").await;

    // The other two members are a majority of the old membership, so they may continue without the survivor.
    let others = [leader, (leader + 2) % 3];
    for member in others {
        cluster.open(member).await;
    }
    let another = wait_for(
        "the others to notice that they were removed, or to write",
        || async {
            let member = cluster.member(leader);
            let written = member.propose(Caller::default(), put("other", "v")).await;
            let removed = tokio::time::timeout(std::time::Duration::ZERO, member.removed()).await;
            (written.is_ok() || removed.is_ok()).then_some(())
        },
    );
    another.await;
    write(cluster.member(survivor), "last", "v").await;
    let state = cluster.member(survivor).state();
    assert_eq!(state.revision(), revision + 1);
    assert!(read(cluster.member(survivor), "other").is_none());
    assert_eq!(cluster.member(survivor).members().len(), 1);
    cluster.shutdown().await;
}
