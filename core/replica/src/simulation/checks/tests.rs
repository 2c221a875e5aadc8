//! Tests that each check detects the violation it is meant for.

use bytes::Bytes;
use cfgstore_store::tree::{Session, TreeCommand};
use cfgstore_store::{Caller, Command, DeleteRange, LeaseGrant, LeaseRevoke, Put, Store, Txn, TxnOp};

use super::super::clock;
use super::*;
use crate::position::Position;
use crate::wal::format::{LogId, RawEntry};

/// Returns the violation in a history. It runs on a new thread, because the checks use thread-local state.
pub(super) fn violation(history: impl FnOnce() + Send + 'static) -> String {
    let check = || {
        at(0);
        history();
        super::violation().unwrap_or_default()
    };
    std::thread::spawn(check).join().unwrap()
}

/// Sets the world time.
fn at(now_ms: u64) {
    clock::take_world_turn(now_ms);
}

fn log_id(index: u64, term: u64) -> LogId {
    let leader = 1;
    LogId { term, leader, index }
}

fn entry(index: u64, term: u64, payload: &'static str) -> RawEntry {
    RawEntry {
        log_id: log_id(index, term),
        kind: 0,
        payload: payload.into(),
    }
}

fn put(key: &'static str, value: &'static str) -> Command {
    Command::Put(Put {
        key: key.into(),
        value: value.into(),
        ..Put::default()
    })
}

/// Returns the state after these commands. The first command creates revision 2.
fn state(commands: &[Command]) -> State {
    let mut store = Store::new();
    for command in commands {
        store.apply(0, &Caller::default(), command).unwrap();
    }
    store.state()
}

/// A member has applied the entry, and has this state.
pub(super) fn apply(index: u64, term: u64, state: &State) {
    published(&Position {
        log_id: Some(log_id(index, term)),
        membership: Default::default(),
        state: state.clone().into(),
    });
}

#[test]
fn a_second_leader_of_a_term_is_found() {
    assert_eq!(violation(|| (1..4).for_each(|term| leads(term, term % 2))), "");
    let found = violation(|| (1..4).for_each(|member| leads(5, member)));
    assert!(found.starts_with("term 5 has two leaders"), "{found}");
}

#[test]
fn logs_that_do_not_match_are_found() {
    let good = || {
        logged(None, &entry(1, 1, "a"));
        logged(None, &entry(1, 1, "a"));
        logged(Some(log_id(1, 1)), &entry(2, 1, "b"));
        // The entry is not committed, so another leader may replace it.
        logged(Some(log_id(1, 1)), &entry(2, 2, "c"));
    };
    assert_eq!(violation(good), "");
    let content = violation(move || {
        good();
        logged(Some(log_id(1, 1)), &entry(2, 2, "d"));
    });
    let before = violation(move || {
        good();
        logged(Some(log_id(1, 2)), &entry(2, 2, "c"));
    });
    for found in [content, before] {
        assert!(found.starts_with("two logs have entry 2 of term 2"), "{found}");
    }
}

#[test]
fn a_committed_entry_that_changes_is_found() {
    let found = violation(|| {
        let state = state(&[put("k", "a")]);
        apply(7, 2, &state);
        apply(7, 2, &state);
        apply(7, 3, &state);
    });
    assert_eq!(found, "entry 7 is committed twice: in term 2 and in term 3");
}

#[test]
fn states_that_differ_are_found() {
    // The first state differs in size. The second differs only in contents, which are compared at index 16.
    for (index, other) in [(7, "other"), (16, "b")] {
        let found = violation(move || {
            apply(index, 2, &state(&[put("k", "a")]));
            apply(index, 2, &state(&[put("k", other)]));
        });
        assert!(found.starts_with("members differ after entry"), "{found}");
    }
}

fn lease(ended: bool) -> State {
    let grant = Command::LeaseGrant(LeaseGrant { id: 5, ttl_secs: 10 });
    let end = Command::LeaseRevoke(LeaseRevoke { id: 5 });
    let commands = [grant, end];
    state(&commands[..if ended { 2 } else { 1 }])
}

#[test]
fn a_lease_that_ends_early_is_found() {
    let history = |end_ms: u64| {
        move || {
            apply(1, 1, &lease(false));
            promised(5, 0, 10, true);
            at(4_000);
            promised(5, 4_000, 10, false);
            at(end_ms);
            apply(2, 1, &lease(true));
        }
    };
    assert_eq!(violation(history(14_000)), "");
    let found = violation(history(12_000));
    assert!(found.starts_with("lease 5 ended 1680 ms before"), "{found}");
}

#[test]
fn a_lease_with_two_holders_is_found() {
    let history = |again_ms: u64| {
        move || {
            promised(5, 0, 10, true);
            at(again_ms);
            promised(5, again_ms, 10, true);
        }
    };
    assert_eq!(violation(history(10_000)), "");
    let found = violation(history(9_000));
    assert!(found.starts_with("lease 5 was granted twice"), "{found}");
}

#[test]
fn a_lock_with_two_holders_is_found() {
    let lock = Bytes::from("lock/1");
    let history = |gives_back: bool| {
        let lock = lock.clone();
        move || {
            locked(&lock, 1, 0, 10);
            if gives_back {
                unlocked(&lock);
            }
            locked(&lock, 2, 0, 10);
        }
    };
    assert_eq!(violation(history(true)), "");
    let found = violation(history(false));
    assert!(found.starts_with("lock/1 was given to another holder"), "{found}");
}

#[test]
fn a_lock_that_is_taken_from_its_holder_is_found() {
    let found = violation(|| {
        let lock = put("lock/1", "1");
        apply(1, 1, &state(std::slice::from_ref(&lock)));
        locked(&"lock/1".into(), 1, 0, 10);
        let delete = Command::DeleteRange(cfgstore_store::DeleteRange {
            key: "lock/1".into(),
            ..Default::default()
        });
        apply(2, 1, &state(&[lock, delete]));
    });
    assert!(found.starts_with("lock/1 was taken from its holder"), "{found}");
}

#[test]
fn a_watch_that_misses_or_mixes_up_changes_is_found() {
    let both = |one, other| {
        Command::Txn(Txn {
            success: [one, other]
                .map(|command| match command {
                    Command::Put(put) => TxnOp::Put(put),
                    _ => unreachable!(),
                })
                .into(),
            ..Txn::default()
        })
    };
    let watch = |seen: [Command; 2]| {
        violation(move || {
            let made = [put("a", "1"), both(put("b", "2"), put("c", "3"))];
            apply(2, 1, &state(&made));
            watched(1, &state(&made[..1]));
            watched(1, &state(&seen));
        })
    };
    assert_eq!(watch([put("a", "1"), both(put("b", "2"), put("c", "3"))]), "");
    let missed = watch([put("a", "1"), put("b", "2")]);
    assert_eq!(missed, "a watch from revision 3 on misses a change of revision 3");
    let mixed_up = watch([put("a", "1"), both(put("c", "3"), put("b", "2"))]);
    assert!(
        mixed_up.ends_with("revision 3 that is not the next one"),
        "{mixed_up}"
    );
}

#[test]
fn stale_responses_are_found() {
    let both = [put("a", "v1"), put("b", "v2")];
    let new = state(&both);
    let old = state(&both[..1]);
    let found = violation(move || {
        apply(2, 1, &new);
        read(min_revision(), &old);
        read(min_revision(), &new);
        read(min_revision(), &old);
    });
    assert!(
        found.starts_with("a read was answered from revision 2, though 3"),
        "{found}"
    );
    let found = violation(move || {
        apply(2, 1, &state(&both));
        wrote(min_revision(), 3, b"b", b"v2");
        wrote(min_revision(), 2, b"a", b"v1");
    });
    assert!(found.starts_with("a write made revision 2, though 3"), "{found}");
}

#[test]
fn lost_repeated_and_wrongly_refused_writes_are_found() {
    let lost = violation(|| wrote(min_revision(), 2, b"a", b"v1"));
    assert!(lost.contains("revision 2, which does not hold it"), "{lost}");
    let twice = violation(|| apply(3, 1, &state(&[put("a", "v1"), put("a", "v1")])));
    assert_eq!(twice, "the write of v1 is applied twice");
    for refused_first in [true, false] {
        let refused = violation(move || {
            let refuse = || refused("v1".into());
            if refused_first {
                refuse();
            }
            apply(3, 1, &state(&[put("a", "v1")]));
            refuse();
        });
        assert_eq!(refused, "the write of v1 was refused, but is applied");
    }
}

#[test]
fn violations_of_sessions_are_detected() {
    let enable = || {
        Command::from(TreeCommand::Enable {
            prefix: "".into(),
            limit: 100,
        })
    };
    let open = || {
        Command::from(TreeCommand::SessionOpen {
            id: 9,
            session: Session::default(),
        })
    };
    let moved = Command::from(TreeCommand::SessionMove { id: 9, owner: 1 });
    let close = || Command::from(TreeCommand::SessionClose { id: 9, owner: 0 });
    let delete = |key: &'static str| {
        Command::DeleteRange(DeleteRange {
            key: key.into(),
            ..DeleteRange::default()
        })
    };
    let first = || put("session-9-0", "v 0 0 2");
    let second = || put("session-9-1", "v 0 1 2");
    for (history, expected) in [
        (vec![second()], "out of order"),
        (vec![first(), put("other", "x"), second()], "is split"),
        (vec![moved, first()], "has lost its session"),
        (vec![close(), open()], "is back"),
        (vec![first(), second(), close()], "outlives"),
        (
            vec![first(), second(), delete("session-9-0"), delete("session-9-1")],
            "two revisions",
        ),
    ] {
        let commands = [vec![enable(), open()], history].concat();
        let found = violation(move || {
            for index in 1..=commands.len() {
                apply(index as u64, 1, &state(&commands[..index]));
            }
        });
        assert!(found.contains(expected), "{expected}: {found}");
    }
}
