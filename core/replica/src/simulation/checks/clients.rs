//! Checks the clients' reads, writes and watches.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use cfgstore_store::{Record, State};

use super::{Checks, text, with};

/// Minimum number of changes that are retained.
const REMEMBERED: usize = 20_000;

#[derive(Default)]
pub(super) struct History {
    /// The newest revision that any client has seen.
    newest_seen: i64,
    /// The retained changes in order, up to `revision`.
    records: Vec<Record>,
    revision: i64,
    /// The revision with which the cluster began.
    first_revision: i64,
    /// The next revision of each watch.
    watches: BTreeMap<usize, i64>,
    written: HashSet<Bytes>,
    refused: HashSet<Bytes>,
    /// Number of values generated.
    values: u64,
}

impl History {
    /// Resets the history for a cluster that starts at this revision.
    pub(super) fn begin(self, revision: i64) -> History {
        History {
            newest_seen: revision,
            revision,
            first_revision: revision,
            values: self.values,
            ..History::default()
        }
    }

    /// Returns the changes from this revision on.
    fn records_from(&self, revision: i64) -> &[Record] {
        let at = self
            .records
            .partition_point(|record| record.mod_revision() < revision);
        &self.records[at..]
    }
}

/// A value that no other write has.
pub(in crate::simulation) fn new_value(len: usize) -> Bytes {
    with(|checks| {
        checks.clients.values += 1;
        let mut value = format!("v{}", checks.clients.values).into_bytes();
        value.resize(value.len().max(len), b'.');
        value.into()
    })
}

/// Marks the start of a request. Returns the oldest revision that its response may have.
pub(in crate::simulation) fn min_revision() -> i64 {
    with(|checks| checks.clients.newest_seen)
}

/// A write was acknowledged.
pub(in crate::simulation) fn wrote(min_revision: i64, revision: i64, key: &[u8], value: &[u8]) {
    with(|checks| {
        checks.counts.writes += 1;
        checks.note((revision, key));
        if revision <= min_revision {
            checks.violated(format!(
                "a write made revision {revision}, though {min_revision} was seen before the request"
            ));
        }
        let mut made = checks.clients.records_from(revision).iter();
        if !made
            .any(|record| record.mod_revision() == revision && record.key() == key && record.value() == value)
        {
            let value = text(value);
            checks.violated(format!(
                "the write of {value} was acknowledged at revision {revision}, which does not hold it"
            ));
        }
        checks.clients.newest_seen = checks.clients.newest_seen.max(revision);
    });
}

/// Records that a write was refused, so it must never be applied.
pub(in crate::simulation) fn refused(value: Bytes) {
    with(|checks| {
        if checks.clients.written.contains(&value) {
            let value = text(&value);
            checks.violated(format!("the write of {value} was refused, but is applied"));
        }
        checks.clients.refused.insert(value);
    });
}

/// Checks a linearizable read that was served from this state.
pub(in crate::simulation) fn read(min_revision: i64, state: &State) {
    with(|checks| {
        checks.counts.reads += 1;
        let revision = state.revision();
        checks.note(revision);
        if revision < min_revision {
            checks.violated(format!(
                "a read was answered from revision {revision}, though {min_revision} was seen before the request"
            ));
        }
        checks.clients.newest_seen = checks.clients.newest_seen.max(revision);
    });
}

/// Advances a watch to this state and checks the changes that it reports.
pub(in crate::simulation) fn watched(watch: usize, state: &State) {
    with(|checks| {
        let first = checks.clients.first_revision + 1;
        let next = checks.clients.watches.entry(watch).or_insert(first);
        // A real watch reports a compaction and skips the compacted changes.
        let from = (*next).max(state.compact_revision());
        let upto = state.revision();
        // A restarted member lags for a while.
        if upto < from {
            return;
        }
        *next = upto + 1;
        let changes = state.changes(from).expect("nothing from here on is compacted");
        let known = checks.clients.records_from(from).iter();
        let mut expected = known.take_while(|record| record.mod_revision() <= upto);
        let mut count = 0;
        let wrong = changes.into_iter().find(|record| {
            count += 1;
            expected.next() != Some(record)
        });
        let missing = expected.next().map(Record::mod_revision);
        checks.counts.watched += count;
        if let Some(wrong) = wrong {
            let revision = wrong.mod_revision();
            checks.violated(format!(
                "a watch from revision {from} on reports a change of revision {revision} that is not the \
                 next one"
            ));
        } else if let Some(revision) = missing {
            checks.violated(format!(
                "a watch from revision {from} on misses a change of revision {revision}"
            ));
        }
    });
}

impl Checks {
    /// Records the changes that this state is the first to contain.
    pub(super) fn follow_changes(&mut self, state: &State) {
        let known = self.clients.revision;
        if state.revision() <= known {
            return;
        }
        let Ok(changes) = state.changes(known + 1) else {
            return self.violated(format!("changes after revision {known} are gone"));
        };
        let changes = Vec::from_iter(changes);
        for of_revision in changes.chunk_by(|a, b| a.mod_revision() == b.mod_revision()) {
            self.follow_releases(of_revision);
        }
        for record in changes {
            if record.is_tombstone() {
                self.lock_deleted(record.key());
            } else if record.value().starts_with(b"v") {
                self.written(&record);
            }
            self.follow_session_change(&record);
            self.clients.records.push(record);
        }
        self.clients.revision = state.revision();
        if self.clients.records.len() > 2 * REMEMBERED {
            self.clients.records.drain(..REMEMBERED);
        }
    }

    fn written(&mut self, record: &Record) {
        let value = record.value_bytes();
        let shown = text(&value);
        if self.clients.refused.contains(&value) {
            self.violated(format!("the write of {shown} was refused, but is applied"));
        }
        if !self.clients.written.insert(value) {
            self.violated(format!("the write of {shown} is applied twice"));
        }
    }
}
