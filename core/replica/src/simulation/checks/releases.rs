//! Checks each revision against the releases that ran before it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_common::namespace::{CANARY_PREFIX, RELEASE_PREFIX};
use cfgstore_releases::{Candidate, RunningStep};
use cfgstore_store::{Range, Record, State, prefix_range_end};

use super::{Checks, text, with};

/// The number of steps of each release.
pub(in crate::simulation) const LAST_STEP: u32 = 3;
/// Stands for the record of a change set. The revision that ends a release puts it.
pub(in crate::simulation) const OUTCOME_KEY: &str = "/_cfgstore/change/last/state";
pub(in crate::simulation) const PUBLISHED: &str = "published";

/// The new value of each key, or `None` for its deletion.
pub(in crate::simulation) type Changes = BTreeMap<Bytes, Option<Bytes>>;

#[derive(Default)]
struct Release {
    /// It is 0 if the step's record is missing.
    step: u32,
    candidates: Changes,
}

#[derive(Default)]
pub(super) struct History {
    /// The changes of each release that a client has tried to start.
    planned: BTreeMap<i64, Changes>,
    /// The live candidates and steps.
    records: BTreeMap<Bytes, Bytes>,
    /// What those records mean.
    running: BTreeMap<i64, Release>,
    /// The releases that came with a backup.
    void: BTreeSet<i64>,
}

pub(in crate::simulation) fn with_prefix(state: &State, prefix: &'static [u8]) -> Vec<Record> {
    let range = Range {
        key: prefix.into(),
        range_end: prefix_range_end(prefix),
        ..Range::default()
    };
    state
        .range(&range)
        .expect("the newest revision can be read")
        .records
}

impl History {
    /// Resets the history for a cluster that was restored with this state.
    pub(super) fn begin(self, state: &State) -> History {
        let mut history = History {
            planned: self.planned,
            ..History::default()
        };
        history.follow(
            &[CANARY_PREFIX, RELEASE_PREFIX]
                .map(|prefix| with_prefix(state, prefix))
                .concat(),
        );
        history.void = history.running.keys().copied().collect();
        history
    }

    /// Applies changes, and returns the releases that ran before them.
    fn follow(&mut self, changes: &[Record]) -> BTreeMap<i64, Release> {
        for record in changes {
            if record.is_tombstone() {
                self.records.remove(record.key());
            } else if record.key().starts_with(CANARY_PREFIX) || record.key().starts_with(RELEASE_PREFIX) {
                self.records.insert(record.key_bytes(), record.value_bytes());
            }
        }
        let mut running = BTreeMap::<i64, Release>::new();
        for (key, stored) in &self.records {
            if key.starts_with(CANARY_PREFIX) {
                let Candidate { release, value } =
                    Candidate::decode(stored).expect("a candidate can be read");
                let key = key.slice(CANARY_PREFIX.len()..);
                let value = value.map(Bytes::copy_from_slice);
                running.entry(release).or_default().candidates.insert(key, value);
            } else {
                let step = RunningStep::decode(stored).expect("a step can be read");
                running.entry(step.id).or_default().step = step.step;
            }
        }
        std::mem::replace(&mut self.running, running)
    }
}

/// A client is about to start a release. Returns its id.
pub(in crate::simulation) fn planned(changes: Changes) -> i64 {
    with(|checks| {
        let id = checks.releases.planned.len() as i64 + 1;
        checks.releases.planned.insert(id, changes);
        id
    })
}

/// Returns the step of each release in the newest state.
pub(in crate::simulation) fn release_steps() -> BTreeMap<i64, u32> {
    with(|checks| {
        checks
            .releases
            .running
            .iter()
            .map(|(id, release)| (*id, release.step))
            .collect()
    })
}

/// A host has found a release's step, and decided whether it applies.
pub(in crate::simulation) fn seen_by_host(id: i64, applies: bool) {
    with(|checks| match (checks.releases.void.contains(&id), applies) {
        (true, true) => checks.violated(format!("release {id} came with a backup, but applies to a host")),
        (false, false) => checks.violated(format!(
            "release {id} began in this store, but is void for a host"
        )),
        (true, false) => checks.counts.releases_void += 1,
        (false, true) => {}
    });
}

/// The store has refused a write of a frozen key.
pub(in crate::simulation) fn refused_as_frozen() {
    with(|checks| checks.counts.frozen_writes += 1);
}

impl Checks {
    /// Checks all changes of one revision.
    pub(super) fn follow_releases(&mut self, changes: &[Record]) {
        let revision = changes[0].mod_revision();
        let value = |record: &Record| (!record.is_tombstone()).then(|| record.value_bytes());
        let written = Changes::from_iter(changes.iter().map(|record| (record.key_bytes(), value(record))));
        let says_published = written.get(OUTCOME_KEY.as_bytes()) == Some(&Some(PUBLISHED.into()));
        let before = self.releases.follow(changes);
        let History { planned, running, .. } = &self.releases;
        let mut faults = Vec::new();
        for (id, release) in running {
            if release.step == 0 || planned.get(id) != Some(&release.candidates) {
                faults.push(format!("holds only a part of release {id}"));
            }
            let previous = before.get(id).map_or(0, |release| release.step);
            if !(previous..=previous + 1).contains(&release.step) {
                faults.push(format!(
                    "takes release {id} from step {previous} to {}",
                    release.step
                ));
            }
        }
        for (id, release) in before.iter().chain(running) {
            let mut changes = release.candidates.iter();
            let has_ended = !running.contains_key(id);
            if has_ended && says_published {
                self.counts.releases_published += 1;
                if release.step != LAST_STEP || !changes.all(|(key, value)| written.get(key) == Some(value)) {
                    faults.push(format!("publishes release {id} early or in part"));
                }
            } else if let Some((key, _)) = changes.find(|(key, _)| written.contains_key(*key)) {
                faults.push(format!("changes {}, which release {id} has frozen", text(key)));
            } else if has_ended {
                self.counts.releases_withdrawn += 1;
            }
        }
        for fault in faults {
            self.violated(format!("revision {revision} {fault}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_releases::{canary_key, release_key};
    use cfgstore_store::{Caller, Command, Store, Txn, TxnOp};

    use super::super::tests::{apply, violation};
    use super::*;
    use crate::simulation::releases::{write, write_candidate, write_step};

    fn start() -> Vec<TxnOp> {
        let candidate = |key| write_candidate(1, key, Some(b"new"));
        vec![candidate(b"a"), candidate(b"b"), write_step(1, 7, 1)]
    }

    fn end(outcome: &'static str, keys: &[&'static str]) -> Vec<TxnOp> {
        let own = [canary_key(b"a"), canary_key(b"b"), release_key(1)].map(|key| write(key, None::<Bytes>));
        let values = keys.iter().map(|key| write(*key, Some("new")));
        Vec::from_iter(
            own.into_iter()
                .chain(values)
                .chain([write(OUTCOME_KEY, Some(outcome))]),
        )
    }

    /// Plans release 1, and writes these revisions below the feature level at which the store would prevent a fault.
    fn state(revisions: Vec<Vec<TxnOp>>) -> State {
        planned(["a", "b"].map(|key| (key.into(), Some("new".into()))).into());
        let mut store = Store::new();
        for success in revisions {
            let txn = Txn {
                success,
                ..Txn::default()
            };
            store.apply(0, &Caller::default(), &Command::Txn(txn)).unwrap();
        }
        store.state()
    }

    #[test]
    fn each_wrong_revision_of_a_release_is_found() {
        let step = |number| vec![write_step(1, 7, number)];
        let ending = |last| vec![start(), step(2), step(3), last];
        let frozen = "revision 5 changes a, which release 1 has frozen";
        for (revisions, expected) in [
            (ending(end(PUBLISHED, &["a", "b"])), ""),
            (ending(end("withdrawn", &[])), ""),
            (ending(vec![write("a", Some("other"))]), frozen),
            (ending(end("withdrawn", &["a"])), frozen),
            (
                ending(end(PUBLISHED, &["a"])),
                "revision 5 publishes release 1 early or in part",
            ),
            (
                vec![start(), end(PUBLISHED, &["a", "b"])],
                "revision 3 publishes release 1 early or in part",
            ),
            (
                vec![start()[1..].to_vec()],
                "revision 2 holds only a part of release 1",
            ),
            (
                vec![start()[..2].to_vec()],
                "revision 2 holds only a part of release 1",
            ),
            (ending(step(2)), "revision 5 takes release 1 from step 3 to 2"),
        ] {
            assert_eq!(violation(|| apply(1, 1, &state(revisions))), expected);
        }
    }

    #[test]
    fn a_release_that_survives_a_restore_is_found() {
        let seen = |id, applies| {
            violation(move || {
                super::super::begin(&state(vec![start()]));
                seen_by_host(id, applies);
            })
        };
        assert_eq!([seen(1, false), seen(2, true)], ["", ""]);
        assert_eq!(
            seen(1, true),
            "release 1 came with a backup, but applies to a host"
        );
        assert_eq!(
            seen(2, false),
            "release 2 began in this store, but is void for a host"
        );
    }
}
