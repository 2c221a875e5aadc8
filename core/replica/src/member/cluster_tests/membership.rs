//! Adding, removing, replacing and restarting members.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use cfgstore_store::{Caller, Command, Put};

use super::support::{CONNECTED, CUT, Cluster, put, read, wait_for, write};
use crate::error::BootstrapError;
use crate::{Bootstrap, InitialMember, Member, MemberConfig, MembershipError, OpenError};

fn listed(cluster: &Cluster, members: impl IntoIterator<Item = usize>) -> Vec<InitialMember> {
    let entry = |member| {
        let config = cluster.config(member);
        InitialMember {
            name: config.name,
            peer_urls: config.peer_urls,
        }
    };
    members.into_iter().map(entry).collect()
}

/// Returns the settings of one of the first `size` members.
fn first(cluster: &Cluster, member: usize, size: usize) -> MemberConfig {
    let mut config = cluster.config(member);
    config.bootstrap = Bootstrap::New {
        members: listed(cluster, 0..size),
        token: cluster.token.clone(),
    };
    config
}

/// Returns the settings of a member that joins `others`.
fn joining(cluster: &Cluster, member: usize, others: impl IntoIterator<Item = usize>) -> MemberConfig {
    let mut config = cluster.config(member);
    config.bootstrap = Bootstrap::Existing {
        members: listed(cluster, others.into_iter().chain([member])),
    };
    config
}

async fn start(size: usize, capacity: usize) -> Cluster {
    let mut cluster = Cluster::prepare(capacity);
    for member in 0..size {
        let config = first(&cluster, member, size);
        cluster.open_with(member, config).await;
    }
    cluster.leader().await;
    wait_for("all to be published", || async {
        let published = |member: &Member| {
            let members = member.members();
            members.len() == size && members.iter().all(|info| info.started)
        };
        cluster
            .running()
            .all(|(_, member)| published(member))
            .then_some(())
    })
    .await;
    cluster
}

fn id(cluster: &Cluster, member: usize) -> u64 {
    cluster.member(member).status().member_id
}

/// Adds a voter through member `through`, starts it, and waits until it votes.
async fn grow(cluster: &mut Cluster, member: usize, others: &[usize], through: usize) {
    let urls = cluster.config(member).peer_urls;
    let added = loop {
        // The leader may not yet know that the previous member has started.
        match cluster.member(through).add_member(urls.clone(), false).await {
            Ok(added) => break added,
            Err(MembershipError::NotEnoughStarted | MembershipError::Unhealthy) => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Err(error) => panic!("{error}"),
        }
    };
    assert!(!added.is_learner && !added.started);
    let config = joining(cluster, member, others.iter().copied());
    cluster.open_with(member, config).await;
    assert_eq!(id(cluster, member), added.id);
    votes(cluster, member).await;
}

/// Waits until all members list this member as a voter.
async fn votes(cluster: &Cluster, member: usize) {
    let id = id(cluster, member);
    wait_for("the member to vote", || async {
        let is_voter = |other: &Member| {
            let membership = other.0.published.position().membership;
            membership.voter_ids().any(|voter| voter == id)
        };
        cluster.running().all(|(_, other)| is_voter(other)).then_some(())
    })
    .await;
}

/// A task that continuously writes to the current leader.
struct Load {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    writer: tokio::task::JoinHandle<()>,
}

impl Load {
    fn start(members: Vec<Member>) -> Load {
        let (stop, acknowledged) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let writer = tokio::spawn({
            let (stop, acknowledged) = (stop.clone(), acknowledged.clone());
            async move {
                let mut n = 0;
                while !stop.load(Relaxed) {
                    let Some(leader) = members.iter().find(|member| member.status().is_leader) else {
                        tokio::time::sleep(Duration::from_millis(5)).await;
                        continue;
                    };
                    let command = put(&format!("load/{n}"), &"v".repeat(500));
                    if leader.propose(Caller::default(), command).await.is_ok() {
                        n += 1;
                        acknowledged.store(n, Relaxed);
                    }
                }
            }
        });
        Load {
            stop,
            acknowledged,
            writer,
        }
    }

    /// Stops the task and returns the number of acknowledged writes.
    async fn end(self) -> u64 {
        self.stop.store(true, Relaxed);
        self.writer.await.unwrap();
        self.acknowledged.load(Relaxed)
    }
}

/// Writes to the current leader, retrying during leader changes.
async fn write_to_leader(cluster: &Cluster, key: &str, value: &str) {
    wait_for("a write", || async {
        let leader = cluster.leader().await;
        let written = cluster
            .member(leader)
            .propose(Caller::default(), put(key, value))
            .await;
        written.ok()
    })
    .await;
}

async fn everything_is_there(cluster: &Cluster, acknowledged: u64) {
    cluster.agree().await;
    for (number, member) in cluster.running() {
        let state = member.state();
        let missing = (0..acknowledged).find(|n| state.get(format!("load/{n}").as_bytes()).is_none());
        assert_eq!(missing, None, "member {number}");
    }
}

/// Makes `to` the leader. On a busy machine, it may not catch up within the time of one attempt.
async fn move_leader(cluster: &Cluster, to: usize) {
    wait_for("a transfer of the leadership", || async {
        match cluster
            .member(cluster.leader().await)
            .move_leader(id(cluster, to))
            .await
        {
            Ok(()) => Some(()),
            Err(MembershipError::BadTransferee { .. } | MembershipError::NotLeader) => None,
            Err(error) => panic!("{error}"),
        }
    })
    .await;
    assert_eq!(cluster.leader().await, to);
}

#[tokio::test]
async fn a_group_of_one_grows_to_five_and_shrinks_under_load() {
    let mut cluster = start(1, 5).await;
    let load = Load::start(vec![cluster.member(0).clone()]);
    for member in 1..5 {
        let others: Vec<usize> = (0..member).collect();
        // Any member accepts the request.
        grow(&mut cluster, member, &others, member - 1).await;
    }
    assert_eq!(cluster.member(4).members().len(), 5);
    for gone in [4, 3] {
        let gone_id = id(&cluster, gone);
        cluster.member(1).remove_member(gone_id).await.unwrap();
        cluster.member(gone).removed().await;
        cluster.end(gone).await;
    }
    let acknowledged = load.end().await;
    assert!(acknowledged > 0);
    everything_is_there(&cluster, acknowledged).await;
    assert_eq!(cluster.member(2).members().len(), 3);
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_wiped_member_is_refused_and_rejoins_with_a_new_id() {
    let mut cluster = start(3, 3).await;
    let leader = cluster.leader().await;
    write(cluster.member(leader), "k", "v").await;
    let lost = (leader + 1) % 3;
    let lost_id = id(&cluster, lost);
    cluster.end(lost).await;
    cluster.wipe(lost);
    // The member is refused both with its original settings and as a joining member.
    let configs = [
        first(&cluster, lost, 3),
        joining(&cluster, lost, (0..3).filter(|other| *other != lost)),
    ];
    for config in configs {
        let error = cluster.try_open(lost, config).await.unwrap_err();
        assert!(
            matches!(
                error,
                OpenError::Bootstrap(BootstrapError::AlreadyBootstrapped { member_id, .. }) if member_id == lost_id
            ),
            "{error}"
        );
    }
    cluster.member(leader).remove_member(lost_id).await.unwrap();
    cluster.agree().await;
    let error = cluster
        .try_open(lost, first(&cluster, lost, 3))
        .await
        .unwrap_err();
    assert!(
        matches!(error, OpenError::Bootstrap(BootstrapError::NotAdded { .. })),
        "{error}"
    );
    let others: Vec<usize> = (0..3).filter(|other| *other != lost).collect();
    grow(&mut cluster, lost, &others, leader).await;
    assert_ne!(id(&cluster, lost), lost_id);
    wait_for("its state", || async { read(cluster.member(lost), "k") }).await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn learners_are_limited_and_promoted_on_request() {
    let mut cluster = start(1, 3).await;
    let learner_urls = cluster.config(1).peer_urls;
    let learner = cluster
        .member(0)
        .add_member(learner_urls.clone(), true)
        .await
        .unwrap();
    assert!(learner.is_learner);
    assert_eq!(
        cluster.member(0).add_member(learner_urls, true).await,
        Err(MembershipError::PeerUrlExists {
            url: cluster.config(1).peer_urls.remove(0),
            id: learner.id
        })
    );
    assert_eq!(
        cluster
            .member(0)
            .add_member(cluster.config(2).peer_urls, true)
            .await,
        Err(MembershipError::TooManyLearners { limit: 1 })
    );
    assert_eq!(
        cluster.member(0).promote_member(learner.id).await,
        Err(MembershipError::LearnerNotReady { id: learner.id })
    );
    let config = joining(&cluster, 1, [0]);
    cluster.open_with(1, config).await;
    // The learner forwards the request for its own promotion.
    wait_for("the learner to be ready", || async {
        match cluster.member(1).promote_member(learner.id).await {
            Ok(()) => Some(()),
            Err(MembershipError::LearnerNotReady { .. }) => None,
            Err(error) => panic!("{error}"),
        }
    })
    .await;
    votes(&cluster, 1).await;
    assert_eq!(
        cluster.member(0).promote_member(learner.id).await,
        Err(MembershipError::NotLearner { id: learner.id })
    );
    assert_eq!(cluster.member(0).stats().learner_promotions.load(Relaxed), 1);
    let moved = vec!["http://elsewhere.test:2380".to_owned()];
    cluster
        .member(1)
        .update_member(learner.id, moved.clone())
        .await
        .unwrap();
    let updated = cluster.member(1).members();
    let updated = updated.iter().find(|info| info.id == learner.id).unwrap();
    assert_eq!(updated.peer_urls, moved);
    assert_eq!(
        cluster.member(0).remove_member(12_345).await,
        Err(MembershipError::NotFound { id: 12_345 })
    );
    cluster.shutdown().await;
}

#[tokio::test]
async fn leadership_is_transferred_on_request_and_when_the_leader_is_removed() {
    let mut cluster = start(3, 3).await;
    let old = cluster.leader().await;
    let new = (old + 1) % 3;
    let new_id = id(&cluster, new);
    assert_eq!(
        cluster.member(new).move_leader(new_id).await,
        Err(MembershipError::NotLeader)
    );
    assert_eq!(
        cluster.member(old).move_leader(12_345).await,
        Err(MembershipError::BadTransferee { id: 12_345 })
    );
    move_leader(&cluster, new).await;
    write_to_leader(&cluster, "k", "v").await;
    // A follower requests the removal of the leader.
    cluster.member(old).remove_member(new_id).await.unwrap();
    cluster.member(new).removed().await;
    cluster.end(new).await;
    write_to_leader(&cluster, "k", "w").await;
    cluster.agree().await;
    cluster.shutdown().await;
}

/// The member needs no other member for this, because its own state shows the removal.
#[tokio::test]
async fn a_member_whose_state_holds_its_removal_notices_when_it_starts() {
    let mut cluster = start(3, 4).await;
    // The test removes both an initial member and a member that joined later.
    grow(&mut cluster, 3, &[0, 1, 2], 0).await;
    let leader = cluster.leader().await;
    let first = (0..3).find(|member| *member != leader).unwrap();
    for gone in [first, 3] {
        let gone_id = id(&cluster, gone);
        cluster.end(gone).await;
        write_to_leader(&cluster, "k", "v").await;
        let config = cluster.config(gone);
        let leader = cluster.leader().await;
        cluster.member(leader).remove_member(gone_id).await.unwrap();
        // Simulate a member that applied its removal and stopped before reacting to it.
        let position = cluster.member(leader).0.published.position();
        let group_id = cluster.member(leader).status().group_id;
        let disk = Arc::new(crate::disk::RealDisk);
        let snapshots = crate::snapshot::SnapshotDir::open(disk, config.data_dir.join("snapshot"), group_id);
        snapshots.unwrap().write(&position).unwrap();
        cluster.isolate(gone, CUT);
        cluster.open_with(gone, config).await;
        let removed = tokio::time::timeout(Duration::from_secs(60), cluster.member(gone).removed());
        removed.await.expect("the member detects its removal");
        cluster.end(gone).await;
    }
    cluster.shutdown().await;
}

/// A learner never campaigns, and no member calls it after its removal.
#[tokio::test]
async fn a_learner_that_is_removed_while_it_is_cut_off_learns_of_it() {
    let mut cluster = start(1, 2).await;
    let urls = cluster.config(1).peer_urls;
    let learner = cluster.member(0).add_member(urls, true).await.unwrap();
    let config = joining(&cluster, 1, [0]);
    cluster.open_with(1, config).await;
    wait_for("the learner to publish its attributes", || async {
        let known = cluster.member(1).members().iter().all(|info| info.started);
        known.then_some(())
    })
    .await;
    cluster.isolate(1, CUT);
    cluster.member(0).remove_member(learner.id).await.unwrap();
    // Messages in flight are lost.
    cluster.reset(0, 1);
    cluster.reset(1, 0);
    cluster.isolate(1, CONNECTED);
    let removed = tokio::time::timeout(Duration::from_secs(60), cluster.member(1).removed());
    removed.await.expect("the learner detects its removal");
    cluster.shutdown().await;
}

/// Returns the settings of one of three initial members that write snapshots often, and keep little of the
/// log.
fn short_log_config(cluster: &Cluster, member: usize) -> MemberConfig {
    let mut config = first(cluster, member, 3);
    config.snapshot_log_bytes = 64 << 10;
    config.max_log_bytes_for_followers = 0;
    config
}

/// Starts three members under load, and stops one until the others have purged the entries it needs. Also
/// returns that member's number.
async fn one_far_behind() -> (Cluster, usize, Load) {
    let mut cluster = Cluster::prepare(3);
    for member in 0..3 {
        let config = short_log_config(&cluster, member);
        cluster.open_with(member, config).await;
    }
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.end(away).await;
    let seen = cluster.member(leader).status().last_log_index;
    let load = Load::start(cluster.running().map(|(_, member)| member.clone()).collect());
    wait_for("the log to be purged", || async {
        // The load alone would need a fast machine. A put with an unknown lease fills the log, but not the snapshot.
        let filler = Command::Put(Put {
            key: "refused".into(),
            value: vec![0; 64 << 10].into(),
            lease: 1,
            ..Put::default()
        });
        let _ = cluster.member(leader).propose(Caller::default(), filler).await;
        let gone = |member: &Member| member.status().purged_index > seen;
        cluster.running().all(|(_, member)| gone(member)).then_some(())
    })
    .await;
    (cluster, away, load)
}

#[tokio::test]
async fn a_lagging_member_catches_up_from_a_snapshot_under_load() {
    let (mut cluster, away, load) = one_far_behind().await;
    let config = short_log_config(&cluster, away);
    cluster.open_with(away, config).await;
    wait_for("the snapshot to be installed", || async {
        (cluster.member(away).stats().snapshots_installed.load(Relaxed) > 0).then_some(())
    })
    .await;
    let acknowledged = load.end().await;
    everything_is_there(&cluster, acknowledged).await;
    // The counters follow the state.
    wait_for("both ends to count the transfer", || async {
        let senders = cluster.member(away).stats().peers();
        let received = senders
            .values()
            .any(|peer| peer.snapshots_received.succeeded() > 0);
        let mut to_it =
            (cluster.running()).flat_map(|(_, member)| member.stats().peers().remove(&id(&cluster, away)));
        (received && to_it.any(|peer| peer.snapshots_sent.succeeded() > 0)).then_some(())
    })
    .await;
    // The member can restart from the received snapshot.
    cluster.end(away).await;
    let config = short_log_config(&cluster, away);
    cluster.open_with(away, config).await;
    everything_is_there(&cluster, acknowledged).await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn all_members_keep_their_state_across_restarts() {
    let mut cluster = start(3, 3).await;
    let leader = cluster.leader().await;
    write(cluster.member(leader), "k", "v").await;
    cluster.agree().await;
    for round in 0..2 {
        for member in 0..3 {
            cluster.end(member).await;
        }
        for member in 0..3 {
            // The bootstrap setting is ignored once the member has data.
            let mut config = cluster.config(member);
            config.bootstrap = Bootstrap::Alone;
            config.client_urls = vec![format!("http://client{round}.test:2379")];
            cluster.open_with(member, config).await;
        }
        cluster.leader().await;
        for (_, member) in cluster.running() {
            assert_eq!(
                read(member, "k").unwrap(),
                b"v",
                "a restart does not move the state backwards"
            );
        }
        wait_for("the new client URLs", || async {
            let is_published = |member: &Member| {
                let members = member.members();
                members
                    .iter()
                    .all(|info| info.client_urls == [format!("http://client{round}.test:2379")])
            };
            cluster
                .running()
                .all(|(_, member)| is_published(member))
                .then_some(())
        })
        .await;
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn an_embedded_member_can_grow_after_a_restart_with_peer_urls() {
    let mut cluster = Cluster::prepare(2);
    let mut alone = cluster.config(0);
    alone.bootstrap = Bootstrap::Alone;
    alone.peer_urls.clear();
    alone.listen_peers.clear();
    let member = Member::open(alone).await.unwrap();
    write(&member, "k", "v").await;
    let group_id = member.status().group_id;
    member.shutdown().await.unwrap();
    let mut reachable = cluster.config(0);
    reachable.bootstrap = Bootstrap::Alone;
    cluster.open_with(0, reachable).await;
    wait_for("its peer URLs", || async {
        let members = cluster.member(0).members();
        (members[0].peer_urls == cluster.config(0).peer_urls).then_some(())
    })
    .await;
    grow(&mut cluster, 1, &[0], 0).await;
    assert_eq!(cluster.member(1).status().group_id, group_id);
    assert_eq!(read(cluster.member(1), "k").unwrap(), b"v");
    cluster.shutdown().await;
}

/// The second member leads while the third joins. The third member first applies the initial membership,
/// which does not list its leader.
#[tokio::test]
async fn a_member_joins_under_a_leader_that_was_added_later() {
    let mut cluster = start(1, 3).await;
    for n in 0..10 {
        write(cluster.member(0), &format!("k{n}"), "v").await;
    }
    grow(&mut cluster, 1, &[0], 0).await;
    move_leader(&cluster, 1).await;
    grow(&mut cluster, 2, &[0, 1], 1).await;
    assert!(read(cluster.member(2), "k9").is_some());
    cluster.shutdown().await;
}

/// When the member restarts, its membership does not list the current leader.
#[tokio::test]
async fn a_member_that_was_away_follows_a_leader_that_was_added_meanwhile() {
    let mut cluster = Cluster::prepare(4);
    for member in 0..3 {
        let mut config = first(&cluster, member, 3);
        // This allows adding a member while another member is down.
        config.strict_reconfig_check = false;
        cluster.open_with(member, config).await;
    }
    let leader = cluster.leader().await;
    cluster.agree().await;
    let away = (leader + 1) % 3;
    cluster.end(away).await;
    let others: Vec<usize> = (0..3).filter(|other| *other != away).collect();
    grow(&mut cluster, 3, &others, leader).await;
    move_leader(&cluster, 3).await;
    write(cluster.member(3), "k", "v").await;
    cluster.open_with(away, first(&cluster, away, 3)).await;
    wait_for("the member to catch up", || async {
        read(cluster.member(away), "k")
    })
    .await;
    cluster.shutdown().await;
}

/// In a cluster, a short log alone proves nothing, because a leader's snapshot may have replaced its end.
#[tokio::test]
async fn a_member_whose_log_lost_its_end_is_refused() {
    let mut cluster = start(3, 3).await;
    let member = (cluster.leader().await + 1) % 3;
    let data_dir = cluster.config(member).data_dir;
    let (log, older) = (data_dir.join("wal"), data_dir.join("wal.older"));
    cluster.end(member).await;
    std::fs::create_dir(&older).unwrap();
    for file in std::fs::read_dir(&log).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), older.join(file.file_name())).unwrap();
    }
    cluster.open_with(member, first(&cluster, member, 3)).await;
    // A single lost frame would be repaired.
    wait_for("two durable frames", || async {
        write_to_leader(&cluster, "k", "v").await;
        (cluster.member(member).status().log_syncs > 1).then_some(())
    })
    .await;
    cluster.end(member).await;
    std::fs::remove_dir_all(&log).unwrap();
    std::fs::rename(&older, &log).unwrap();
    let error = cluster
        .try_open(member, first(&cluster, member, 3))
        .await
        .unwrap_err();
    assert!(matches!(error, OpenError::LogEndLost { .. }), "{error}");
    assert!(error.to_string().contains("cfgctl member remove"), "{error}");
    cluster.shutdown().await;
}
