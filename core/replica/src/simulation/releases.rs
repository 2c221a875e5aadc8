//! Simulated authors of releases. Like the server, they plan a move on a state that may be old, and the command's
//! comparisons make a late or repeated one do nothing. The other clients keep writing the same keys.

use std::cell::Cell;

use bytes::Bytes;
use cfgstore_common::namespace::{CANARY_PREFIX, RELEASE_PREFIX};
use cfgstore_releases::{Candidate, Host, RunningStep, Share, Target, canary_key, release_key};
use cfgstore_store::{
    Caller, Command, CommandError, Compare, CompareResult, CompareTarget, Consent, DeleteRange,
    ProtectionError, Publication, Put, State, Txn, TxnOp,
};
use rand::seq::IndexedRandom;

use super::checks::{self, Changes, LAST_STEP, OUTCOME_KEY, PUBLISHED};
use super::workload::pause;
use super::world::random;
use crate::Member;

/// Releases compete for `key/1` and the keys up to this number. `key/0` must stay writable, because it probes a member.
const LAST_KEY: u64 = 8;

/// What a command does to a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Move {
    Start,
    /// Ends this step. After the last one, that publishes the release.
    Advance(u32),
    Withdraw,
}

thread_local! {
    static PROPOSED: Cell<Option<(i64, Move)>> = const { Cell::new(None) };
}

/// Returns the last move that was proposed since the previous call, with the id of its release.
pub(super) fn take_proposed() -> Option<(i64, Move)> {
    PROPOSED.take()
}

pub(super) async fn run(member: Member) {
    loop {
        pause(300, 2_500).await;
        let state = member.state();
        let records = checks::with_prefix(&state, RELEASE_PREFIX);
        let running = Vec::from_iter(
            records
                .iter()
                .filter_map(|record| RunningStep::decode(record.value())),
        );
        let chosen = running.choose(&mut rand::rng()).cloned();
        let command = match (chosen, random(0, 10)) {
            (None, _) | (_, 0) => start(&state, member.cluster_id()),
            (Some(step), 1) => intrude(&state, step.id),
            (Some(step), choice) => {
                let applies = step.on_host(&Host::default(), member.cluster_id()).is_some();
                checks::seen_by_host(step.id, applies);
                go_on(&state, step, !applies || choice == 2)
            }
        };
        if let Ok(applied) = member.propose(Caller::internal(), command).await
            && let Err(CommandError::Protected(ProtectionError::Frozen { .. })) = applied.result
        {
            checks::refused_as_frozen();
        }
    }
}

pub(super) fn write(key: impl Into<Bytes>, value: Option<impl Into<Bytes>>) -> TxnOp {
    let key = key.into();
    match value {
        Some(value) => TxnOp::Put(Put {
            key,
            value: value.into(),
            ..Put::default()
        }),
        None => TxnOp::DeleteRange(DeleteRange {
            key,
            ..DeleteRange::default()
        }),
    }
}

pub(super) fn write_step(id: i64, cluster_id: u64, step: u32) -> TxnOp {
    let running = RunningStep {
        id,
        cluster_id,
        step,
        target: Target::Requests(Share(step * 100_000)),
        cutoff: 0,
        slow_ms: 1_000,
    };
    write(release_key(id), Some(running.encode()))
}

pub(super) fn write_candidate(release: i64, key: &[u8], value: Option<&[u8]>) -> TxnOp {
    write(canary_key(key), Some(Candidate { release, value }.encode()))
}

pub(super) fn unchanged(state: &State, key: &[u8]) -> Compare {
    Compare {
        key: key.to_vec().into(),
        range_end: Bytes::new(),
        result: CompareResult::Equal,
        target: CompareTarget::Mod(state.get(key).map_or(0, |record| record.mod_revision())),
    }
}

fn command(id: i64, proposed: Move, compare: Vec<Compare>, success: Vec<TxnOp>) -> Command {
    PROPOSED.set(Some((id, proposed)));
    let txn = Txn {
        compare,
        success,
        failure: Vec::new(),
    };
    let consent = Box::default();
    Command::Release(Publication {
        txn,
        consent,
        ..Publication::default()
    })
}

/// The keys may belong to another release, and the store must then refuse all of them.
fn start(state: &State, cluster_id: u64) -> Command {
    let change = |_| {
        let key = Bytes::from(format!("key/{}", random(1, LAST_KEY + 1)));
        let is_deleted = state.get(&key).is_some() && random(0, 4) == 0;
        (key, (!is_deleted).then(|| checks::new_value(30)))
    };
    let changes = Changes::from_iter((0..3).map(change));
    let id = checks::planned(changes.clone());
    let bases = changes.keys().map(|key| unchanged(state, key));
    let candidates = changes
        .iter()
        .map(|(key, value)| write_candidate(id, key, value.as_deref()));
    let writes = candidates.chain([write_step(id, cluster_id, 1)]);
    command(id, Move::Start, bases.collect(), writes.collect())
}

pub(super) fn candidates(state: &State, id: i64) -> Changes {
    let records = checks::with_prefix(state, CANARY_PREFIX);
    let own = records.iter().filter_map(|record| {
        let candidate = Candidate::decode(record.value()).filter(|candidate| candidate.release == id)?;
        let key = record.key_bytes().slice(CANARY_PREFIX.len()..);
        Some((key, candidate.value.map(Bytes::copy_from_slice)))
    });
    own.collect()
}

/// Unlike the server's, this publication compares no base, so that only the store keeps the keys unchanged.
fn go_on(state: &State, running: RunningStep, withdraws: bool) -> Command {
    let RunningStep { id, step, .. } = running;
    let compare = vec![unchanged(state, &release_key(id))];
    if !withdraws && step < LAST_STEP {
        let next = write_step(id, running.cluster_id, step + 1);
        return command(id, Move::Advance(step), compare, vec![next]);
    }
    let changes = candidates(state, id);
    let own = changes.keys().map(|key| canary_key(key)).chain([release_key(id)]);
    let mut writes = Vec::from_iter(own.map(|key| write(key, None::<Bytes>)));
    if withdraws {
        writes.push(write(OUTCOME_KEY, Some("withdrawn")));
        return command(id, Move::Withdraw, compare, writes);
    }
    writes.push(write(OUTCOME_KEY, Some(PUBLISHED)));
    writes.extend(changes.into_iter().map(|(key, value)| write(key, value)));
    command(id, Move::Advance(step), compare, writes)
}

/// Writes a key of a release in a way that the other clients do not use.
fn intrude(state: &State, id: i64) -> Command {
    let key = candidates(state, id).into_keys().next().unwrap_or_default();
    if random(0, 2) == 0 {
        return Command::DeleteRange(DeleteRange {
            range_end: [&key[..], b"\0"].concat().into(),
            key,
            prev_kv: false,
        });
    }
    let txn = Txn {
        success: vec![write(key, Some(checks::new_value(30)))],
        ..Txn::default()
    };
    let consent = Box::new(Consent {
        emergency: true,
        ..Consent::default()
    });
    Command::Publish(Publication {
        txn,
        consent,
        ..Publication::default()
    })
}
