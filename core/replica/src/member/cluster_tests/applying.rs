//! Commands that take long to apply.

use cfgstore_store::{Caller, Command, DeleteRange};

use super::support::{CONNECTED, CUT, Cluster, put, wait_for, write};
use crate::raft::applier::requests;

#[tokio::test]
async fn members_elect_and_append_while_a_command_is_applied() {
    let cluster = Cluster::start(3).await;
    // The entries of the start must not be mistaken for the long command.
    for (_, member) in cluster.running() {
        member.ready().await;
    }
    cluster.agree().await;
    let old = cluster.leader().await;
    let propose = |member: usize, caller: Caller, command: Command| {
        let member = cluster.member(member).clone();
        tokio::spawn(async move { member.propose(caller, command).await })
    };
    let caller = Caller {
        client: Some(requests::MEET.into()),
        ..Caller::default()
    };
    let range = DeleteRange {
        key: "a".into(),
        range_end: "z".into(),
        prev_kv: false,
    };
    let long = propose(old, caller, Command::DeleteRange(range));
    wait_for("all members to be applying", || async {
        let mut members = cluster.running().map(|(_, member)| member.status());
        members
            .all(|status| status.committed_index > status.applied_index)
            .then_some(())
    })
    .await;

    cluster.isolate(old, CUT);
    let new = cluster.leader_except(Some(old)).await;
    assert_ne!(new, old);
    let committed = cluster.member(new).status().committed_index;
    let short = propose(new, Caller::default(), put("short", "v"));
    wait_for("another write to be committed", || async {
        (cluster.member(new).status().committed_index > committed).then_some(())
    })
    .await;

    tokio::task::spawn_blocking(|| requests::MEETING.wait())
        .await
        .unwrap();
    cluster.isolate(old, CONNECTED);
    for response in [long, short] {
        response.await.unwrap().unwrap().result.unwrap();
    }
    write(cluster.member(old), "after", "v").await;
    cluster.agree().await;
    cluster.shutdown().await;
}
