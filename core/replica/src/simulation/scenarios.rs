//! Scenarios that random faults rarely produce.

use std::sync::mpsc;

use cfgstore_test_support::ci_or_long;

use super::runs::{in_virtual_time, setting, show_log};
use super::world::{FIRST, World, random};
use super::{checks, faults, network, workload};
use crate::MemberConfig;

/// Runs a scenario on a cluster that has started, and checks the invariants.
pub(super) fn scenario(steps: impl FnOnce(&mut World) + Send + 'static) {
    run(World::new, steps);
}

/// Like [`scenario`], but without clients, and with these changes to the default settings.
pub(super) fn idle_scenario(
    settings: fn(&mut MemberConfig),
    steps: impl FnOnce(&mut World) + Send + 'static,
) {
    let start = move || {
        workload::rest(true);
        World::with(settings)
    };
    run(start, steps);
}

fn run(start: impl FnOnce() -> World + Send + 'static, steps: impl FnOnce(&mut World) + Send + 'static) {
    if let Some(level) = setting("LOG") {
        show_log(level);
    }
    let violation = in_virtual_time(setting("SEED").unwrap_or(1), || {
        let mut world = start();
        world.run(15_000);
        steps(&mut world);
        let violation = checks::violation();
        drop(world);
        network::clear();
        violation
    });
    assert_eq!(violation, None);
}

/// Returns the leader and the two followers.
pub(super) fn roles(world: &World) -> [usize; 3] {
    let leader = world.leader().unwrap();
    [0, 1, 2].map(|step| (leader + step) % FIRST)
}

pub(super) fn wait(world: &mut World, millis: u64) {
    world.run(world.now_ms + millis);
}

/// A leader that has lost its quorum refuses writes until the quorum returns, possibly in the same term.
/// Followers must retry the probes that it refused meanwhile.
#[test]
fn all_members_write_again_when_their_leader_regains_its_quorum() {
    scenario(|world| {
        // With two of three members running, the follower cannot be elected without reaching the leader.
        let leader = world.leader();
        if let Some(other) = (0..FIRST).find(|host| Some(*host) != leader) {
            world.kill(other);
        }
        for _ in 0..ci_or_long(8, 20) {
            // The cut lasts longer than the keep-alive timeout.
            let lasts_ms = random(5_000, 7_000);
            faults::links(world, lasts_ms, faults::cut, |_, _| true);
            world.run(world.now_ms + lasts_ms);
            let deadline = world.now_ms + 60_000;
            while !world.all_respond() && checks::violation().is_none() {
                if world.now_ms > deadline {
                    checks::violated(format!("a member cannot write: {}", world.describe()));
                }
            }
        }
    });
}

pub(super) fn highest_term(world: &World) -> u64 {
    let serving = world.serving();
    serving.iter().map(|(_, member)| member.term()).max().unwrap()
}

/// Stops the leader several times. After one election, each other member must complete a write and a read within
/// `limit_ms`. A message takes 1 ms meanwhile.
fn check_failovers(world: &mut World, limit_ms: u64, stop: impl Fn(&mut World, usize)) {
    for _ in 0..ci_or_long(3, 6) {
        let (leader, term) = (world.leader().unwrap(), highest_term(world));
        let until_ms = world.now_ms + limit_ms;
        faults::links(world, limit_ms, |link| link.jitter_ms = 0, |_, _| true);
        let turn_ms = std::mem::replace(&mut world.turn_ms, 1);
        stop(world, leader);
        let mut others = world.serving();
        others.retain(|(host, _)| *host != leader);
        let expected = vec![true; others.len()];
        let (sender, results) = mpsc::channel();
        for (host, member) in others {
            let sender = sender.clone();
            world.hosts[host].spawn(async move {
                let _ = sender.send(workload::try_once(&member).await);
            });
        }
        world.run(until_ms);
        assert_eq!(
            Vec::from_iter(results.try_iter()),
            expected,
            "{}",
            world.describe()
        );
        world.turn_ms = turn_ms;
        world.after(500, move |world| world.start(leader));
        world.run(world.now_ms + 3_000);
        assert_eq!(highest_term(world), term + 1);
    }
}

#[test]
fn a_killed_leader_is_replaced_without_an_election_timeout() {
    scenario(|world| {
        check_failovers(world, 100, World::kill);
        // With five voters, two candidates could each find a majority that ranks lower.
        while checks::voters() < 5 {
            assert!(world.now_ms < 300_000 && checks::violation().is_none());
            faults::add_member(world);
            world.run(world.now_ms + 5_000);
            world.request(|member| async move {
                for learner in member.members().iter().filter(|info| info.is_learner) {
                    let _ = member.promote_member(learner.id).await;
                }
            });
            world.run(world.now_ms + 1_000);
        }
        // The limit is half of the shortest election timeout.
        check_failovers(world, 500, World::kill);
    });
}

#[test]
fn no_request_backs_off_when_the_leader_shuts_down() {
    // The limit leaves no room for a backoff of 50 ms after the election.
    scenario(|world| check_failovers(world, 60, |world, leader| world.hosts[leader].shut_down()));
}

/// The followers take turns, which shows that an earlier false alarm does not count towards a majority.
#[test]
fn a_leader_that_refuses_only_one_follower_stays() {
    scenario(|world| {
        let (leader, term) = (world.leader().unwrap(), highest_term(world));
        for follower in (0..FIRST).filter(|host| *host != leader).cycle().take(4) {
            let is_between = |from, to| [(leader, follower), (follower, leader)].contains(&(from, to));
            faults::links(world, 3_000, faults::refuse, is_between);
            (0..FIRST).for_each(|other| network::reset(leader, other));
            world.run(world.now_ms + 4_000);
            assert_eq!((world.leader(), highest_term(world)), (Some(leader), term));
        }
    });
}

/// Returns whether a read on `host` is confirmed within `limit_ms`.
fn reads_within(world: &mut World, host: usize, limit_ms: u64) -> bool {
    let member = world.hosts[host].member().unwrap();
    let (sender, result) = mpsc::channel();
    world.hosts[host].spawn(async move {
        let _ = sender.send(member.read_barrier().await);
    });
    world.run(world.now_ms + limit_ms);
    result.try_recv() == Ok(Ok(()))
}

#[test]
fn a_late_response_does_not_confirm_a_later_read() {
    scenario(|world| {
        let leader = world.leader().unwrap();
        let slow = (leader + 1) % FIRST;
        faults::links(world, 1_000, |link| link.latency_ms = 300, |from, _| from == slow);
        assert!(reads_within(world, leader, 100));
        faults::links(world, 1_000, faults::cut, |from, _| from == leader);
        assert!(!reads_within(world, leader, 800));
    });
}

#[test]
fn reads_continue_when_either_follower_stalls() {
    scenario(|world| {
        let leader = world.leader().unwrap();
        for stalled in (0..FIRST).filter(|host| *host != leader) {
            world.hosts[stalled].paused_until_ms = world.now_ms + 300;
            for host in (0..FIRST).filter(|host| *host != stalled) {
                assert!(reads_within(world, host, 150));
            }
        }
    });
}

#[test]
fn reads_do_not_postpone_the_election_after_a_failed_transfer() {
    scenario(|world| {
        let (leader, term) = (world.leader().unwrap(), highest_term(world));
        let (member, target) = (world.hosts[leader].member().unwrap(), (leader + 1) % FIRST);
        let target_id = world.hosts[target].member().unwrap().status().member_id;
        // The target has every entry, but the request to take over never reaches it.
        workload::rest(true);
        world.run(world.now_ms + 3_000);
        world.kill(target);
        world.hosts[leader].spawn(async move { drop(member.move_leader(target_id).await) });
        for _ in 0..100 {
            reads_within(world, leader, 100);
        }
        assert!(highest_term(world) > term, "{}", world.describe());
    });
}
