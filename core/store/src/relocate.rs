//! Moves the records that survived a compaction to new allocations.
//!
//! Records are allocated in the order of their revisions, and an allocator can return only whole pages to the
//! system. One setting that was written between thousands of compacted records would keep its page. Copies that
//! are made together share their pages.

use std::ops::Bound;

use crate::change_log::Position;
use crate::key::Key;
use crate::record::Record;
use crate::store::Store;

/// Number of records that one step visits.
const STEP_RECORDS: usize = 128;
/// A larger value fills its own pages.
const MAX_VALUE_BYTES: usize = 16 << 10;

/// The progress of [`Store::relocate`]. The default is its start.
#[derive(Clone, Debug, Default)]
pub struct Relocation(Stage);

#[derive(Clone, Debug, Default)]
enum Stage {
    #[default]
    Start,
    /// The live records after this key are next.
    Live(Key),
    /// The changes after this position are next.
    ChangeLog(Position),
}

impl Store {
    /// Copies some of the records from before the compact revision, and returns where to continue, or `None` at
    /// the end. A step copies at most 2 MiB. No reader can observe it, and commands may be applied between steps.
    pub fn relocate(&mut self, from: Relocation) -> Option<Relocation> {
        let next = match from.0 {
            Stage::Start => self.relocate_live(Bound::Unbounded),
            Stage::Live(after) => self.relocate_live(Bound::Excluded(after.as_bytes())),
            Stage::ChangeLog(after) => self.relocate_changes(after)?,
        };
        Some(Relocation(next))
    }

    fn relocate_live(&mut self, start: Bound<&[u8]>) -> Stage {
        let state = &mut self.state;
        let step = state
            .live
            .range::<[u8], _>((start, Bound::Unbounded))
            .take(STEP_RECORDS);
        let step: Vec<&Record> = step.collect();
        let Some(last) = step.last().map(|record| record.to_key()) else {
            return Stage::ChangeLog(Position::default());
        };
        let old = step
            .into_iter()
            .filter(|record| is_movable(record, state.compact_revision));
        let copies: Vec<Record> = old.map(Record::copy).collect();
        state.live.update(copies.iter().map(|copy| copy.to_change(true)));
        copies
            .into_iter()
            .for_each(|copy| state.change_log.replace_record(copy));
        Stage::Live(last)
    }

    fn relocate_changes(&mut self, after: Position) -> Option<Stage> {
        let state = &mut self.state;
        let step: Vec<(Position, &Record)> =
            state.change_log.records_after(after).take(STEP_RECORDS).collect();
        let &(last, _) = step.last()?;
        // A live record is shared with the change log, and has been moved in both.
        let is_live = |record: &Record| state.live.get(record.key()).map(Record::seq) == Some(record.seq());
        let old = step.into_iter().map(|(_, record)| record);
        let old = old.filter(|record| is_movable(record, state.compact_revision) && !is_live(record));
        let copies: Vec<Record> = old.map(Record::copy).collect();
        copies
            .into_iter()
            .for_each(|copy| state.change_log.replace_record(copy));
        (last.0 < state.compact_revision).then_some(Stage::ChangeLog(last))
    }
}

/// The watch history would keep the original of a newer record, and an index that of a tombstone.
fn is_movable(record: &Record, compact_revision: i64) -> bool {
    record.mod_revision() < compact_revision
        && !record.is_tombstone()
        && record.value().len() <= MAX_VALUE_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::caller::Caller;
    use crate::change_log::LoggedChange;
    use crate::command::{Command, Compact, Put};
    use crate::state::State;

    fn put(store: &mut Store, number: usize) {
        let put = Put {
            // Some keys are too long to be stored in their records.
            key: format!("{number:0width$}", width = number % 60).into(),
            value: store.revision().to_string().into(),
            ..Put::default()
        };
        store.apply(0, &Caller::default(), &Command::Put(put)).unwrap();
    }

    fn changes(state: &State) -> Vec<&LoggedChange> {
        let keys = state.live.iter().map(Record::key);
        keys.flat_map(|key| state.change_log.of_key(&state.live, key))
            .collect()
    }

    #[test]
    fn every_old_record_moves_and_stays_shared() {
        const KEYS: usize = 3 * STEP_RECORDS;
        let mut store = Store::new();
        (0..3 * KEYS).for_each(|number| put(&mut store, number % KEYS));
        let revision = store.revision() - 10;
        let compact = Command::Compact(Compact { revision });
        store.apply(0, &Caller::default(), &compact).unwrap();
        let (mut unmoved, mut next) = (store.clone(), Some(Relocation::default()));
        for number in 0.. {
            let Some(from) = next else { break };
            next = store.relocate(from);
            put(&mut store, 50 * number);
            put(&mut unmoved, 50 * number);
        }

        let (moved, unmoved) = (store.state(), unmoved.state());
        assert!(moved.live.iter().eq(unmoved.live.iter()));
        assert_eq!(changes(&moved), changes(&unmoved));
        let address = |record: &Record| record.value().as_ptr();
        for (new, old) in changes(&moved).into_iter().zip(changes(&unmoved)) {
            if old.record.mod_revision() < revision {
                assert_ne!(address(&new.record), address(&old.record));
            }
        }
        for live in moved.live.iter() {
            let logged = moved.change_log.newest(&moved.live, live.key()).unwrap();
            assert_eq!(address(live), address(&logged.record));
        }
    }
}
