//! Strikes at every move of a release, which random faults would do only by chance.

use cfgstore_mirror::boot_ms;

use super::checks::{self, LAST_STEP};
use super::faults::{self, Fault};
use super::readers::{STALE_MS, WebHost};
use super::releases::{Move, take_proposed};
use super::scenarios::scenario;
use super::world::{FIRST, World, random};

/// The time within which the clients must reach a move, or end a release.
const PATIENCE_MS: u64 = 600_000;
/// The length of a fault. It exceeds the election timeout.
pub(super) const LASTS_MS: u64 = 3_000;

/// Runs until `is_reached`. Returns `false` after a violation.
pub(super) fn run_until(
    world: &mut World,
    what: &str,
    mut is_reached: impl FnMut(&mut World) -> bool,
) -> bool {
    let deadline = world.now_ms + PATIENCE_MS;
    while checks::violation().is_none() && !is_reached(world) {
        if world.now_ms > deadline {
            checks::violated(format!("{what} never happens: {}", world.describe()));
        }
        world.turn();
    }
    checks::violation().is_none()
}

/// Returns whether a client has just proposed `wanted`, and no member has applied it yet.
fn is_under_way(world: &mut World, wanted: Move) -> bool {
    let Some((id, _)) = take_proposed().filter(|(_, proposed)| *proposed == wanted) else {
        return false;
    };
    // The command is then in a queue, on the network or in some logs.
    (0..random(0, 3)).for_each(|_| world.turn());
    let step = checks::release_steps().get(&id).copied();
    let is_pending = match wanted {
        Move::Start => step.is_none(),
        Move::Advance(from) => step == Some(from),
        Move::Withdraw => step.is_some(),
    };
    is_pending && world.leader().is_some() && world.serving().len() == FIRST
}

/// Strikes during the start, at each step with the next one or the publication under way, and during a withdrawal.
/// The second of two hosts is cut off with each strike. The releases must end each time, and the hosts must return.
/// Returns the counts of the checks.
fn strike_at_every_move(world: &mut World, strike: impl Fn(&mut World, usize)) -> checks::Counts {
    world.web_hosts = vec![WebHost::new(), WebHost::new()];
    let advances = (1..=LAST_STEP).map(Move::Advance);
    for wanted in [Move::Start].into_iter().chain(advances).chain([Move::Withdraw]) {
        take_proposed();
        if !run_until(world, &format!("{wanted:?}"), |world| is_under_way(world, wanted)) {
            break;
        }
        let struck = checks::release_steps();
        let leader = world.leader().unwrap();
        world.web_hosts[1].cut_off_until_ms = world.now_ms + 2 * LASTS_MS;
        strike(world, leader);
        world.run(world.now_ms + LASTS_MS);
        let have_ended = |_: &mut World| checks::release_steps().keys().all(|id| !struck.contains_key(id));
        run_until(world, "the end of the releases", have_ended);
        let ended_ms = boot_ms();
        run_until(world, "the return of the hosts", |world| {
            world
                .web_hosts
                .iter()
                .all(|host| host.is_confirmed_since(ended_ms))
        });
    }
    run_until(world, "each outcome", |_| {
        let counts = checks::counts();
        counts.releases_published > 0 && counts.releases_withdrawn > 0 && counts.frozen_writes > 0
    });
    run_until(world, "a request in each group", |world| {
        (world.web_hosts.iter()).all(|host| host.seen.canary > 0 && host.seen.stable > 0)
    });
    world.settle();
    checks::counts()
}

pub(super) fn isolate(world: &mut World, host: usize) {
    faults::links(world, LASTS_MS, faults::cut, |from, to| {
        from == host || to == host
    });
}

#[test]
fn releases_survive_a_killed_leader_at_every_step() {
    scenario(|world| {
        strike_at_every_move(world, |world, leader| {
            world.kill(leader);
            world.after(LASTS_MS, move |world| world.start(leader));
        });
    });
}

#[test]
fn releases_survive_a_leader_that_is_cut_off_at_every_step() {
    scenario(|world| {
        strike_at_every_move(world, isolate);
    });
}

#[test]
fn releases_survive_a_follower_that_is_cut_off_at_every_step() {
    scenario(|world| {
        strike_at_every_move(world, |world, leader| isolate(world, (leader + 1) % FIRST));
    });
}

#[test]
fn a_host_that_becomes_stale_at_any_step_serves_the_stable_values() {
    scenario(|world| {
        strike_at_every_move(world, |world, _| {
            world.web_hosts[1].cut_off_until_ms = world.now_ms + STALE_MS + LASTS_MS;
        });
        let [connected, away] = [0, 1].map(|host| world.web_hosts[host].seen);
        assert!(
            connected.stale == 0 && away.stale > 0 || checks::violation().is_some(),
            "{connected:?} {away:?}"
        );
    });
}

#[test]
fn a_restore_at_every_step_voids_the_running_releases() {
    scenario(|world| {
        let counts = strike_at_every_move(world, |world, _| assert!(faults::begin(world, Fault::Restore)));
        // Each backup but the first has a release, which a host has seen before its withdrawal.
        assert!(
            counts.releases_void > u64::from(LAST_STEP) && world.web_hosts[0].seen.void > 0
                || checks::violation().is_some(),
            "{counts:?}"
        );
    });
}
