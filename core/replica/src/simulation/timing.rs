//! Cases that depend on durations, or on the absence of an election. In real time, a busy machine would break them.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use cfgstore_store::{Caller, Command, Compact, LeaseGrant, Put};

use super::host::damage;
use super::network::Link;
use super::scenarios::{highest_term, idle_scenario, roles, wait};
use super::world::{FIRST, World, small_limits, url};
use super::{checks, faults};
use crate::disk::Disk;
use crate::stats::{PeerCounters, TransferCounters};
use crate::{Member, MemberConfig, ProposeError, ReadError};

const FOREVER_MS: u64 = 3_600_000;
/// On a narrow link, sending one such value takes longer than the election timeout.
const LARGE_BYTES: usize = 400_000;

fn narrow(link: &mut Link) {
    link.connection_bytes_per_ms = Some(600);
}

fn short_timeouts(config: &mut MemberConfig) {
    config.election_timeout_min_ms = 300;
    config.election_timeout_max_ms = 600;
    config.heartbeat_interval_ms = 60;
    config.propose_timeout_ms = 30_000;
    config.max_request_bytes = 4 << 10;
    config.max_batch_bytes = 4 << 10;
    // Each restart reads a whole segment.
    config.segment_size_bytes = 96 << 10;
}

fn large_values(config: &mut MemberConfig) {
    short_timeouts(config);
    config.max_request_bytes = 400 << 10;
    config.max_batch_bytes = 1 << 20;
    config.segment_size_bytes = 6 << 20;
}

fn short_log(config: &mut MemberConfig) {
    large_values(config);
    config.snapshot_log_bytes = 64 << 10;
    config.max_log_bytes_for_followers = 0;
}

fn member(world: &World, host: usize) -> Member {
    world.hosts[host].member().unwrap()
}

/// Returns what `host` has counted of its calls with `other`.
fn peer(world: &World, host: usize, other: usize) -> Arc<PeerCounters> {
    let id = member(world, other).status().member_id;
    member(world, host).stats().peers().remove(&id).unwrap()
}

/// Returns the numbers of successful and of failed transfers.
fn outcomes(transfers: &TransferCounters) -> (u64, u64) {
    (transfers.succeeded(), transfers.failed.load(Relaxed))
}

#[track_caller]
fn wait_for<T>(world: &mut World, mut check: impl FnMut(&mut World) -> Option<T>) -> T {
    let deadline = world.now_ms + 60_000;
    loop {
        if let Some(found) = check(world) {
            return found;
        }
        assert!(world.now_ms < deadline, "waited in vain: {}", world.describe());
        world.turn();
    }
}

fn begin<F>(world: &World, host: usize, request: impl FnOnce(Member) -> F) -> Receiver<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    let ((sender, result), request) = (mpsc::channel(), request(member(world, host)));
    world.hosts[host].spawn(async move { drop(sender.send(request.await)) });
    result
}

#[track_caller]
fn call<F>(world: &mut World, host: usize, request: impl FnOnce(Member) -> F) -> F::Output
where
    F: Future<Output: Send> + Send + 'static,
{
    let result = begin(world, host, request);
    wait_for(world, |_| result.try_recv().ok())
}

fn put(key: &'static str, bytes: usize, lease: i64) -> Command {
    Command::Put(Put {
        key: key.into(),
        value: checks::new_value(bytes),
        lease,
        ..Put::default()
    })
}

#[track_caller]
fn apply(world: &mut World, host: usize, command: Command) {
    let applied = call(world, host, async |member| {
        member.propose(Caller::default(), command).await
    });
    applied.unwrap().result.unwrap();
}

#[track_caller]
fn catch_up(world: &mut World, host: usize, leader: usize) {
    let revision = member(world, leader).state().revision();
    world.start(host);
    wait_for(world, |world| {
        world.hosts[host]
            .member()
            .filter(|member| member.state().revision() == revision)
    });
    // The counters follow the state.
    wait(world, 1_000);
}

/// Stops a member, and writes until the leader has purged the entries that it needs.
fn leave_behind(world: &mut World, away: usize, leader: usize) {
    world.kill(away);
    let seen = member(world, leader).status().last_log_index;
    apply(world, leader, put("k", LARGE_BYTES, 0));
    wait_for(world, |world| {
        // A put with an unknown lease fills only the log, so the snapshot keeps its size.
        let refused = put("refused", LARGE_BYTES / 2, 1);
        let applied = call(world, leader, async |member| {
            member.propose(Caller::default(), refused).await
        });
        assert!(applied.unwrap().result.is_err());
        wait(world, 2_000);
        (member(world, leader).status().purged_index > seen).then_some(())
    });
}

/// Like `idle_scenario`, and demands that no election takes place. `steps` gets the leader and the followers.
fn in_one_term(settings: fn(&mut MemberConfig), steps: fn(&mut World, [usize; 3])) {
    idle_scenario(settings, move |world| {
        let before = (roles(world), highest_term(world));
        steps(world, before.0);
        assert_eq!((roles(world), highest_term(world)), before);
    });
}

/// The round trip takes longer than the heartbeat interval, as 220 ms would with the default settings.
#[test]
fn a_cluster_works_over_high_latency_links() {
    idle_scenario(short_timeouts, |world| {
        (0..FIRST).for_each(|host| world.kill(host));
        faults::links(world, FOREVER_MS, |link| link.latency_ms = 35, |_, _| true);
        (0..FIRST).for_each(|host| world.start(host));
        wait(world, 5_000);
        let before = (roles(world), highest_term(world));
        for host in (0..FIRST).cycle().take(30) {
            apply(world, host, put("k", 1, 0));
            call(world, host, async |member| member.read_barrier().await).unwrap();
        }
        assert_eq!((roles(world), highest_term(world)), before);
    });
}

#[test]
fn large_values_and_catch_up_work_over_low_bandwidth_links() {
    in_one_term(large_values, |world, [leader, away, other]| {
        faults::links(world, FOREVER_MS, narrow, |_, _| true);
        world.kill(away);
        for key in ["a", "b", "c"] {
            let began_ms = world.now_ms;
            apply(world, other, put(key, LARGE_BYTES, 0));
            assert!(
                world.now_ms - began_ms > 1_200,
                "a follower's value crosses the link twice"
            );
        }
        catch_up(world, away, leader);
    });
}

#[test]
fn a_snapshot_crosses_a_low_bandwidth_link_in_one_attempt() {
    in_one_term(short_log, |world, [leader, away, _]| {
        faults::links(world, FOREVER_MS, narrow, |_, _| true);
        leave_behind(world, away, leader);
        catch_up(world, away, leader);
        assert_eq!(outcomes(&peer(world, away, leader).snapshots_received), (1, 0));
    });
}

#[test]
fn a_snapshot_that_is_damaged_when_it_is_needed_is_replaced() {
    in_one_term(short_log, |world, [leader, away, _]| {
        leave_behind(world, away, leader);
        let disk = world.hosts[leader].disk.clone();
        let dir = Path::new("/simulated/snapshot");
        let mut snapshots = disk.list(dir).unwrap();
        snapshots.retain(|name| name.ends_with(".snap"));
        assert!(snapshots.len() >= 2, "{snapshots:?}");
        for path in snapshots.iter().map(|name| dir.join(name)) {
            damage(&disk, &path, disk.content(&path).len() / 2);
        }
        catch_up(world, away, leader);
        assert_eq!(member(world, away).stats().snapshots_installed.load(Relaxed), 1);
        let sent = outcomes(&peer(world, leader, away).snapshots_sent);
        assert!(matches!(sent, (1, 1..)), "{sent:?}");
        // The damaged file is kept for inspection.
        let names = disk.list(dir).unwrap();
        assert!(
            snapshots
                .iter()
                .any(|name| names.contains(&format!("{name}.damaged"))),
            "{names:?}"
        );
    });
}

#[test]
fn an_isolated_member_does_not_raise_the_term() {
    in_one_term(short_timeouts, |world, [leader, isolated, other]| {
        // A follower uses the Raft connection only to request votes.
        let unanswered = |world: &World| peer(world, isolated, other).sent_failures.load(Relaxed);
        let before = unanswered(world);
        faults::links(world, 10_000, faults::cut, |from, to| {
            from == isolated || to == isolated
        });
        (0..20).for_each(|_| apply(world, leader, put("k", 1, 0)));
        wait(world, 10_000);
        assert!(unanswered(world) >= before + 3);
        catch_up(world, isolated, leader);
    });
}

/// A lease's deadline passes on a partitioned leader, while the new leader has renewed it.
#[test]
fn a_deposed_leader_cannot_revoke_leases_or_compact() {
    idle_scenario(short_timeouts, |world| {
        let [old, other, _] = roles(world);
        let renew = async |member: Member| member.lease_keep_alive(7).await;
        apply(world, old, Command::LeaseGrant(LeaseGrant { id: 7, ttl_secs: 3 }));
        apply(world, old, put("leased", 1, 7));
        let mandate = call(world, old, async |member| member.mandate()).unwrap();
        faults::links(world, 5_000, faults::cut, |from, to| from == old || to == old);
        wait(world, 2_000);
        let _renewals = begin(world, other, async move |member| {
            while renew(member.clone()).await == Ok(3) {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
        wait(world, 2_900);
        let compact = Command::Compact(Compact { revision: 2 });
        let stale = begin(world, old, async move |member| {
            member
                .propose_in_order_as_leader(mandate, &Caller::internal(), &[compact])
                .await
        });
        // This write is queued behind the stale commands.
        apply(world, old, put("after", 1, 0));
        assert!(matches!(stale.try_recv(), Ok(Err(ProposeError::NoLeader { .. }))));
        wait(world, 1_000);
        for state in (0..FIRST).map(|host| member(world, host).state()) {
            assert!(state.get(b"leased").is_some() && state.lease(7).is_some());
            assert_eq!(state.compact_revision(), -1);
        }
        assert_eq!(call(world, old, renew), Ok(3));
    });
}

/// The leader stops under load, as in a rolling restart.
#[test]
fn a_leader_transfers_leadership_at_shutdown() {
    idle_scenario(short_timeouts, |world| {
        let [old, followers @ ..] = roles(world);
        let writers = Vec::from_iter(followers.repeat(10).into_iter().map(|host| {
            begin(world, host, async |member| {
                for _ in 0..20 {
                    let applied = member.propose(Caller::default(), put("k", 1, 0)).await;
                    applied.unwrap().result.unwrap();
                }
            })
        }));
        wait(world, 50);
        world.hosts[old].shut_down();
        wait(world, 250);
        assert_ne!(
            roles(world)[0],
            old,
            "another member leads before the election timeout"
        );
        writers
            .iter()
            .for_each(|writer| wait_for(world, |_| writer.try_recv().ok()));
    });
}

fn check_that_requests_fail_until_a_majority_returns(world: &mut World, survivor: usize, absent: usize) {
    wait(world, 3_000);
    call(world, survivor, async |member| {
        assert_eq!((member.has_leader(), member.status().leader_id), (false, None));
        let error = member
            .propose(Caller::default(), put("k", 1, 0))
            .await
            .unwrap_err();
        assert_eq!(error, ProposeError::NoLeader { leader_id: None });
        assert!(!error.maybe_committed());
        let no_leader = ReadError::NoLeader { leader_id: None };
        assert_eq!(member.read_barrier().await.unwrap_err(), no_leader);
        assert_eq!(member.lease_keep_alive(1).await.unwrap_err(), no_leader);
    });
    world.start(absent);
    wait(world, 5_000);
    apply(world, survivor, put("k", 1, 0));
    // The refused write was not applied later.
    assert_eq!(member(world, survivor).state().get(b"k").unwrap().version(), 1);
}

#[test]
fn requests_fail_with_no_leader_without_a_majority() {
    idle_scenario(small_limits, |world| {
        let [leader, other, survivor] = roles(world);
        world.kill(leader);
        world.kill(other);
        check_that_requests_fail_until_a_majority_returns(world, survivor, other);
    });
}

#[test]
fn a_leader_notices_that_its_majority_died_right_after_the_election() {
    idle_scenario(small_limits, |world| {
        let [old, one, other] = roles(world);
        faults::links(world, 5_000, |link| link.latency_ms = 50, |_, _| true);
        world.kill(old);
        let new = wait_for(world, |world| world.leader());
        let voter = if new == one { other } else { one };
        world.kill(voter);
        check_that_requests_fail_until_a_majority_returns(world, new, voter);
    });
}

#[test]
fn a_follower_on_a_slow_link_still_writes() {
    idle_scenario(small_limits, |world| {
        let [leader, slow, _] = roles(world);
        apply(world, slow, put("k", 1, 0));
        faults::links(
            world,
            20_000,
            |link| link.latency_ms = 1_100,
            |from, to| (from, to) == (slow, leader),
        );
        for _ in 0..10 {
            wait(world, 1_000);
            assert_eq!(call(world, slow, async |member| member.check_progress()), None);
        }
        apply(world, slow, put("k", 1, 0));
    });
}

#[test]
fn a_cancelled_change_of_members_is_not_applied() {
    idle_scenario(short_timeouts, |world| {
        // A leader without a quorum would refuse at once.
        let [others @ .., survivor] = roles(world);
        let add = async |member: Member| member.add_member(vec![url(FIRST)], true).await;
        others.into_iter().for_each(|host| world.kill(host));
        wait(world, 3_000);
        let cancelled =
            async move |member| tokio::time::timeout(Duration::from_millis(300), add(member)).await;
        assert!(
            call(world, survivor, cancelled).is_err(),
            "the request waits for a leader"
        );
        // If the request were still active, it would be applied as soon as the quorum returns.
        others.into_iter().for_each(|host| world.start(host));
        wait(world, 10_000);
        apply(world, survivor, put("k", 1, 0));
        assert_eq!(member(world, survivor).members().len(), FIRST);
        call(world, survivor, add).unwrap();
    });
}
