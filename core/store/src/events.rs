//! Watch history: the ordered events since any revision that is not compacted.

use crate::error::CommandError;
use crate::log::LogIter;
use crate::record::Record;
use crate::state::State;

impl State {
    /// Returns the events from `from_revision` onwards, sorted by revision and sub-revision. The iterator is
    /// empty if `from_revision` is in the future.
    ///
    /// # Errors
    /// [`CommandError::Compacted`] if `from_revision` is below the compact revision.
    pub fn events(&self, from_revision: i64) -> Result<Events, CommandError> {
        Ok(Events {
            changes: self.changes(from_revision)?,
        })
    }

    /// Like [`State::events`], but cheaper because it does not look up [`State::previous`] for each record.
    ///
    /// # Errors
    /// As [`State::events`].
    pub fn changes(&self, from_revision: i64) -> Result<Changes, CommandError> {
        if from_revision < self.compact_revision {
            let compact_revision = self.compact_revision;
            return Err(CommandError::Compacted {
                requested: from_revision,
                compact_revision,
            });
        }
        let records = self.log.iter_from(self.log.seq_at_revision(from_revision));
        Ok(Changes {
            state: self.clone(),
            records,
        })
    }
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The put or tombstone. Its `mod_revision` is the event's revision.
    pub record: Record,
    /// The key's record at the previous revision. `None` for a creation, or if that revision is compacted.
    pub prev: Option<Record>,
}

/// Events in order of revision and sub-revision; holds its own version of the state.
#[derive(Clone)]
pub struct Events {
    changes: Changes,
}

impl Iterator for Events {
    type Item = Event;

    fn next(&mut self) -> Option<Event> {
        let record = self.changes.next()?;
        let prev = self.changes.state.previous(&record).cloned();
        Some(Event { record, prev })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.changes.size_hint()
    }
}

/// Records in order of revision and sub-revision; holds its own version of the state.
#[derive(Clone)]
pub struct Changes {
    state: State,
    records: LogIter,
}

impl Changes {
    /// Returns the state that the iterator reads.
    pub fn state(&self) -> &State {
        &self.state
    }
}

impl Iterator for Changes {
    type Item = Record;

    fn next(&mut self) -> Option<Record> {
        self.records.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.records.size_hint()
    }
}
