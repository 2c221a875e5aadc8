//! Tests that a leader's decisions are valid only in its term, and tests of leader handover and readiness.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use cfgstore_store::{Alarm, AlarmChange, AlarmKind, Caller, Command, Compact, LeaseGrant, Put};
use openraft::raft::VoteRequest;

use super::support::{CONNECTED, CUT, Cluster, put, wait_for, write};
use crate::raft::types::{from_wal_id, from_wal_vote};
use crate::wal::format::{LogId, Vote};
use crate::{Member, ProposeError};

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

/// A lease's deadline passes on a partitioned leader, while the new leader has renewed it.
#[tokio::test]
async fn a_deposed_leader_cannot_revoke_leases_or_compact() {
    const TTL: Duration = Duration::from_secs(3);
    let cluster = Cluster::start(3).await;
    let old = cluster.leader().await;
    let ttl_secs = TTL.as_secs() as i64;
    apply(
        cluster.member(old),
        Command::LeaseGrant(LeaseGrant { id: 7, ttl_secs }),
    )
    .await;
    apply(cluster.member(old), put_with_lease("lock", 7)).await;
    cluster.agree().await;
    let mandate = cluster.member(old).mandate().unwrap();
    cluster.isolate(old, CUT);
    let cut_off = Instant::now();
    let new = cluster.leader_except(Some(old)).await;
    while cut_off.elapsed() < TTL + Duration::from_millis(500) {
        assert_eq!(cluster.member(new).lease_keep_alive(7).await.unwrap(), ttl_secs);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // This compaction is decided during the partition.
    let stale = cluster.member(old).clone();
    let compact = Command::Compact(Compact { revision: 2 });
    let stale = tokio::spawn(async move { stale.propose_as_leader(mandate, compact).await });
    cluster.isolate(old, CONNECTED);
    // This write is queued behind the stale commands.
    write(cluster.member(old), "after", "v").await;
    assert!(matches!(stale.await.unwrap(), Err(ProposeError::NoLeader { .. })));
    cluster.agree().await;
    for (_, member) in cluster.running() {
        let state = member.state();
        assert!(state.get(b"lock").is_some() && state.lease(7).is_some());
        assert_eq!(state.compact_revision(), -1);
    }
    assert_eq!(cluster.member(old).lease_keep_alive(7).await.unwrap(), ttl_secs);
    cluster.shutdown().await;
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
    let mut cluster = Cluster::prepare(3).await;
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

/// The leader stops under load, as in a rolling restart.
#[tokio::test]
async fn a_leader_transfers_leadership_at_shutdown() {
    // Without a transfer there would be no leader for this long. It is far more than a transfer needs on a
    // busy machine.
    const MISSED_AFTER_MS: u64 = 5_000;
    let mut cluster = Cluster::prepare(3).await;
    for member in 0..3 {
        let mut config = cluster.config(member);
        config.election_timeout_min_ms = MISSED_AFTER_MS;
        config.election_timeout_max_ms = 2 * MISSED_AFTER_MS;
        cluster.open_with(member, config).await;
    }
    let old = cluster.leader().await;
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..20)
        .map(|writer| {
            let member = cluster.member((old + 1 + writer % 2) % 3).clone();
            let stop = stop.clone();
            tokio::spawn(async move {
                while !stop.load(Relaxed) {
                    apply(&member, put(&format!("k{writer}"), "v")).await;
                }
            })
        })
        .collect();
    cluster.end(old).await;
    let elected = async {
        // The old leader may stop before the new leader has received its last vote.
        while !cluster.running().any(|(_, member)| member.status().is_leader) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let limit = Duration::from_millis(MISSED_AFTER_MS);
    let leads = tokio::time::timeout(limit, elected).await.is_ok();
    stop.store(true, Relaxed);
    for writer in writers {
        writer.await.unwrap();
    }
    assert!(leads, "there was no leader before the election timeout");
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_removed_member_is_notified() {
    let mut cluster = Cluster::prepare(3).await;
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
    let mut cluster = Cluster::prepare(3).await;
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
    let mut cluster = Cluster::prepare(1).await;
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
