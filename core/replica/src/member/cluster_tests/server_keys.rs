//! Tests the *server's keys* through restarts and snapshots. These are keys such as `/_cfgstore/release/…`, which only
//! the server may write.

use cfgstore_store::{Caller, Command, CommandError, Compact, FeatureLevel, Txn, TxnOp};

use super::support::{Cluster, put, read, wait_for, write};
use super::users::unpack;
use crate::position::items;
use crate::{Member, MemberConfig};

/// Returns a put with the server's rights, which may write the server's keys.
fn server_put(key: &str, value: &str) -> Command {
    let Command::Put(put) = put(key, value) else {
        unreachable!()
    };
    Command::ServerTxn(Txn {
        success: vec![TxnOp::Put(put)],
        ..Txn::default()
    })
}

/// Asserts that an ordinary put of a server's key fails.
async fn assert_refuses_clients(member: &Member) {
    let forged = put("/_cfgstore/release/1", "forged");
    let applied = member.propose(Caller::internal(), forged).await.unwrap();
    assert!(matches!(applied.result, Err(CommandError::ServerKeys { .. })));
    assert_eq!(member.state().feature_level(), FeatureLevel::BASELINE);
}

#[tokio::test]
async fn a_member_that_catches_up_from_a_snapshot_refuses_clients_too() {
    let small = |config: &mut MemberConfig| {
        config.segment_size_bytes = 256 << 10;
        config.snapshot_log_bytes = 64 << 10;
        config.max_log_bytes_for_followers = 64 << 10;
    };
    let (mut cluster, _disks) = Cluster::on_disks(small).await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    let leader = cluster.member(leader).clone();
    for (_, member) in cluster.running() {
        member.ready().await;
    }
    let first = server_put("/_cfgstore/release/1", "server");
    leader.propose(Caller::default(), first).await.unwrap();
    let config = cluster.member(away).0.config.clone();
    cluster.end(away).await;

    write(&leader, "k", "v").await;
    // Write until the others have purged the entries that the stopped member lacks, so that it needs a snapshot.
    let missed = leader.status().applied_index;
    wait_for("the log to be purged", || async {
        let revision = write(&leader, "k", &"v".repeat(20_000)).await;
        let compact = Command::Compact(Compact { revision });
        leader.propose(Caller::default(), compact).await.unwrap();
        let is_purged = |(_, member): (usize, &Member)| member.status().purged_index > missed;
        cluster.running().all(is_purged).then_some(())
    })
    .await;
    cluster.open_with(away, config).await;
    cluster.agree().await;
    let lagging = cluster.member(away);
    assert_refuses_clients(lagging).await;
    assert!(items(&lagging.state()) == items(&leader.state()));
    cluster.shutdown().await;
}

/// The archive is a data directory from the first release with feature level 4. Its snapshot has that level and the key
/// `/_cfgstore/protect/a`. Its log has the server's transaction that wrote `/_cfgstore/release/1`.
#[tokio::test]
async fn a_data_directory_of_level_4_opens() {
    let dir = unpack("level-4.tar.gz");
    // The second start reads what this program has added.
    for _ in 0..2 {
        let member = Member::open(MemberConfig::new(dir.path().join("data")))
            .await
            .unwrap();
        assert_refuses_clients(&member).await;
        assert_eq!(read(&member, "/_cfgstore/protect/a").unwrap(), b"in-snapshot");
        assert_eq!(read(&member, "/_cfgstore/release/1").unwrap(), b"in-log");
        member.shutdown().await.unwrap();
    }
}
