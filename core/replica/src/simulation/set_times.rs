//! Strikes around the set time of a change set. The leader decides by the server's rule, and proposes as the server does.

use std::cell::Cell;

use cfgstore_releases::{ScheduleVerdict, ScheduledTime};
use cfgstore_store::{Caller, Command, Publication, State, Txn, TxnOp};

use super::checks;
use super::faults::{self, Fault};
use super::release_scenarios::{LASTS_MS, isolate, run_until};
use super::releases::{unchanged, write};
use super::scenarios::scenario;
use super::world::{FIRST, World};
use crate::Member;

const AHEAD_MS: i64 = 2_000;
const LOOK_MS: u64 = 100;
const LONG_GRACE_MS: u64 = 900_000;
const PUBLISHED: &[u8] = b"published";
const MISSED: &[u8] = b"missed";

thread_local! {
    /// The last change set whose publication a leader has proposed.
    static ATTEMPTED: Cell<u64> = const { Cell::new(0) };
}

fn record_key(id: u64) -> Vec<u8> {
    format!("/_cfgstore/change/{id}/state").into()
}

fn value_key(id: u64) -> Vec<u8> {
    format!("timed/{id}").into()
}

fn record(state: &State, id: u64) -> Option<Vec<u8>> {
    Some(state.get(&record_key(id))?.value().to_vec())
}

fn time_of(state: &State, id: u64) -> Option<ScheduledTime> {
    let record = record(state, id)?;
    let [at, grace_ms, cluster_id] = record.as_chunks().0 else {
        return None;
    };
    Some(ScheduledTime {
        at_unix_ms: i64::from_le_bytes(*at),
        grace_ms: u64::from_le_bytes(*grace_ms),
        cluster_id: u64::from_le_bytes(*cluster_id),
    })
}

fn step(state: &State, id: u64, record: Vec<u8>, value: Option<TxnOp>) -> Command {
    let txn = Txn {
        compare: vec![unchanged(state, &record_key(id))],
        success: value
            .into_iter()
            .chain([write(record_key(id), Some(record))])
            .collect(),
        failure: Vec::new(),
    };
    Command::Publish(Publication {
        txn,
        ..Publication::default()
    })
}

async fn schedule(member: Member, id: u64, grace_ms: u64) {
    let state = member.state();
    let at = cfgstore_os::now_unix_ms() as i64 + AHEAD_MS;
    if record(&state, id).is_none() {
        let time = [
            at.to_le_bytes(),
            grace_ms.to_le_bytes(),
            member.cluster_id().to_le_bytes(),
        ];
        let _ = member
            .propose(Caller::internal(), step(&state, id, time.concat(), None))
            .await;
    }
}

/// Unlike the server, this does not wait for its previous attempt, so that several are under way at once.
async fn look(member: Member, id: u64) {
    let Some(mandate) = member.mandate() else { return };
    if member.read_barrier().await.is_err() {
        return;
    }
    let state = member.state();
    let now = cfgstore_os::now_unix_ms() as i64;
    let command = match time_of(&state, id).map(|time| time.verdict_at(member.cluster_id(), now)) {
        None | Some(ScheduleVerdict::Early) => return,
        Some(ScheduleVerdict::Late | ScheduleVerdict::Restored) => step(&state, id, MISSED.into(), None),
        Some(ScheduleVerdict::Due) => {
            ATTEMPTED.set(id);
            step(
                &state,
                id,
                PUBLISHED.into(),
                Some(write(value_key(id), Some("1"))),
            )
        }
    };
    let _ = member
        .propose_in_order_as_leader(mandate, &Caller::internal(), &[command])
        .await;
}

fn run_leaders_until(world: &mut World, id: u64, what: &str, mut is_reached: impl FnMut(&World) -> bool) {
    let mut next_ms = 0;
    run_until(world, what, |world| {
        if world.now_ms >= next_ms {
            next_ms = world.now_ms + LOOK_MS;
            for (host, member) in world.serving() {
                world.hosts[host].spawn(look(member.clone(), id));
                world.hosts[host].spawn(look(member, id));
            }
        }
        is_reached(world)
    });
}

fn everywhere(world: &World, holds: impl Fn(&State) -> bool) -> bool {
    let serving = world.serving();
    world.leader().is_some()
        && serving.len() == FIRST
        && serving.iter().all(|(_, member)| holds(&member.state()))
}

/// Strikes before the time, and then at each turn of a publication. Returns for each strike whether the change is there.
fn strike_around_the_time(world: &mut World, grace_ms: u64, strike: impl Fn(&mut World, usize)) -> Vec<bool> {
    let mut outcomes = Vec::new();
    for (id, turns) in (1..).zip([None, Some(0), Some(1), Some(2), Some(3), Some(5), Some(50)]) {
        run_until(world, "the set time", |world| {
            if world.now_ms.is_multiple_of(LOOK_MS) {
                world.request(|member| schedule(member, id, grace_ms));
            }
            everywhere(world, |state| record(state, id).is_some())
        });
        let Some(leader) = world.leader() else { break };
        if let Some(turns) = turns {
            run_leaders_until(world, id, "a publication", |_| ATTEMPTED.get() == id);
            (0..turns).for_each(|_| world.turn());
        }
        strike(world, leader);
        let end_ms = world.now_ms + 2 * LASTS_MS;
        run_leaders_until(world, id, "the end of the set time", |world| {
            // A member that has just started may not have the record yet.
            let has_ended = |state: &State| record(state, id).is_some() && time_of(state, id).is_none();
            world.now_ms > end_ms && everywhere(world, has_ended)
        });
        let outcome = |state: &State| {
            let writes = state.get(&value_key(id)).map_or(0, |record| record.version());
            (writes, record(state, id).unwrap_or_default())
        };
        let is_published = everywhere(world, |state| outcome(state) == (1, PUBLISHED.into()));
        if !is_published && !everywhere(world, |state| outcome(state) == (0, MISSED.into())) {
            checks::violated(format!("change set {id} was neither published once nor missed"));
        }
        outcomes.push(is_published);
    }
    world.settle();
    outcomes
}

fn expect(outcomes: &[bool], holds: bool) {
    if !holds {
        checks::violated(format!("unexpected publications: {outcomes:?}"));
    }
}

#[test]
fn a_change_is_published_once_when_its_leader_is_killed() {
    scenario(|world| {
        let outcomes = strike_around_the_time(world, LONG_GRACE_MS, |world, leader| {
            world.kill(leader);
            world.after(LASTS_MS, move |world| world.start(leader));
        });
        expect(&outcomes, outcomes == [true; 7]);
    });
}

#[test]
fn a_change_is_published_once_when_its_leader_is_cut_off() {
    scenario(|world| {
        let outcomes = strike_around_the_time(world, LONG_GRACE_MS, isolate);
        expect(&outcomes, outcomes == [true; 7]);
    });
}

#[test]
fn an_outage_beyond_the_grace_calls_a_change_off() {
    scenario(|world| {
        let outcomes = strike_around_the_time(world, 1_000, |world, _| {
            for host in 0..FIRST {
                world.kill(host);
                world.after(2 * LASTS_MS, move |world| world.start(host));
            }
        });
        expect(&outcomes, matches!(outcomes[..], [false, .., true]));
    });
}

#[test]
fn a_restored_store_publishes_nothing_that_its_backup_lacks() {
    scenario(|world| {
        let in_backups = std::cell::RefCell::new(Vec::new());
        let outcomes = strike_around_the_time(world, LONG_GRACE_MS, |world, _| {
            let key = value_key(in_backups.borrow().len() as u64 + 1);
            let has_it = |(_, member): &(usize, Member)| member.state().get(&key).is_some();
            in_backups.borrow_mut().push(world.serving().iter().any(has_it));
            assert!(faults::begin(world, Fault::Restore));
        });
        expect(
            &outcomes,
            outcomes == in_backups.take() && matches!(outcomes[..], [false, .., true]),
        );
    });
}
