//! Votes, readiness, and what a leader decides by itself.

use std::time::Duration;

use cfgstore_store::{Alarm, AlarmChange, AlarmKind, Caller, Command, LeaseGrant, Put};
use openraft::raft::VoteRequest;

use super::support::{Cluster, wait_for, write};
use crate::Member;
use crate::raft::types::{from_wal_id, from_wal_vote};
use crate::wal::format::{LogId, Vote};

async fn apply(member: &Member, command: Command) {
    let applied = member.propose(Caller::default(), command).await.unwrap();
    applied.result.unwrap();
}

fn put_with_lease(key: &str, lease: i64) -> Command {
    Command::Put(Put {
        key: key.to_owned().into(),
        lease,
        ..Put::default()
    })
}

#[tokio::test]
async fn a_lease_that_expires_during_a_corruption_alarm_is_revoked_afterwards() {
    let cluster = Cluster::start(1).await;
    let member = cluster.member(0);
    let alarm = |raised| {
        let alarm = Alarm {
            kind: AlarmKind::Corrupt,
            member_id: 1,
        };
        Command::Alarm(AlarmChange { alarm, raised })
    };
    // The commands are queued together, so that the lease cannot expire between them.
    tokio::join!(
        apply(member, Command::LeaseGrant(LeaseGrant { id: 7, ttl_secs: 1 })),
        apply(member, put_with_lease("lock", 7)),
        apply(member, alarm(true))
    );
    wait_for("the lease to expire", || async {
        (member.lease_times(&[7]).await.unwrap() == [Some(0)]).then_some(())
    })
    .await;
    let applied = member.status().applied_index;
    apply(member, alarm(false)).await;
    assert!(
        member.status().applied_index <= applied + 2,
        "refused revocations do not fill the log"
    );
    wait_for("the lease to end", || async {
        member.state().get(b"lock").is_none().then_some(())
    })
    .await;
    assert!(member.state().lease(7).is_none());
    cluster.shutdown().await;
}

/// etcd's clients see the term in each response, so a term must have only one leader.
#[tokio::test]
async fn a_member_votes_once_in_a_term() {
    let mut cluster = Cluster::prepare(3);
    cluster.open(0).await;
    let raft = &cluster.member(0).0.raft;
    let own = cluster.member(0).status().member_id;
    let granted = |member: u64| async move {
        let last = LogId {
            term: 8,
            leader: u64::MAX,
            index: 1000,
        };
        let vote = Vote {
            term: 9,
            member,
            committed: false,
        };
        let request = VoteRequest::new(from_wal_vote(vote), Some(from_wal_id(last)));
        raft.vote(request).await.unwrap().vote_granted
    };
    let first = own ^ 1;
    assert!(granted(first).await);
    assert!(!granted(u64::MAX).await);
    assert!(!granted(1).await);
    assert!(granted(first).await, "a repeated request is granted again");
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_removed_member_is_notified() {
    let mut cluster = Cluster::prepare(3);
    cluster.open(0).await;
    cluster.open(1).await;
    // With these timeouts, the member cannot detect its removal by itself during the test.
    let mut config = cluster.config(2);
    config.election_timeout_min_ms = 600_000;
    config.election_timeout_max_ms = 900_000;
    cluster.open_with(2, config).await;
    for (_, member) in cluster.running() {
        member.ready().await;
    }
    let id = cluster.member(2).status().member_id;
    cluster.member(0).remove_member(id).await.unwrap();
    tokio::time::timeout(Duration::from_secs(60), cluster.member(2).removed())
        .await
        .unwrap();
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_member_is_ready_once_there_is_a_leader_that_knows_it() {
    let mut cluster = Cluster::prepare(3);
    cluster.has_short_timeouts = true;
    cluster.open(0).await;
    let first = cluster.member(0).clone();
    let ready = tokio::spawn(async move {
        first.ready().await;
        let own = first.status().member_id;
        let members = first.members();
        members.iter().any(|info| info.id == own && info.started)
    });
    // An election would have taken place by then.
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert!(!ready.is_finished());
    cluster.open(1).await;
    assert!(ready.await.unwrap());
    cluster.shutdown().await;
}

/// A clock that is three days ahead simulates three days without writes.
#[tokio::test]
async fn store_time_advances_without_writes() {
    const DAYS_MS: i64 = 3 * 24 * 3600 * 1000;
    let mut cluster = Cluster::prepare(1);
    cluster.open(0).await;
    write(cluster.member(0), "k", "v").await;
    let before = cluster.member(0).state().time().unix_ms;
    cluster.end(0).await;
    let mut config = cluster.config(0);
    config.clock.ahead_ms = DAYS_MS;
    cluster.open_with(0, config).await;
    wait_for("the store's time to pass", || async {
        let now = cluster.member(0).state().time().unix_ms;
        (now >= before + DAYS_MS).then_some(())
    })
    .await;
    cluster.shutdown().await;
}
