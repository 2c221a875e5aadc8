//! Finds the record of a key at an old revision.
//!
//! Each record links to the previous record of its key by sequence number. It also has a skip link, as in a
//! skew-binary list, so that a search takes a logarithmic number of steps. If the last two skips in the chain
//! have equal length, a new record skips over both. Otherwise it skips to its predecessor.
//!
//! Any earlier record is a correct skip target. Skip links are therefore not persisted, and a reloaded chain
//! may have different ones.

use crate::record::{Record, Skip};
use crate::state::State;

impl State {
    /// Looks up a superseded record or tombstone. Live records outside the log can only be found by key.
    pub(crate) fn superseded(&self, seq: u64) -> Option<&Record> {
        if seq >= self.log.first_seq() {
            self.log.get(seq)
        } else {
            self.survivors.get(&seq)
        }
    }

    /// Returns the skip for a record whose predecessor is `prev`.
    pub(crate) fn skip_after(&self, prev: Option<&Record>) -> Skip {
        let Some(prev) = prev else { return Skip::default() };
        let depth = prev.skip().depth.wrapping_add(1);
        // A longer skip spans two earlier ones, so it needs at least three earlier records.
        // The nearer one must be in the log, because a survivor is the oldest record of its key.
        let seq = (depth >= 3 && prev.skip().seq >= self.log.first_seq())
            .then(|| self.log.get(prev.skip().seq))
            .flatten()
            .and_then(|second| {
                let third = self.superseded(second.skip().seq)?;
                let first_length = prev.skip().depth.wrapping_sub(second.skip().depth);
                let second_length = second.skip().depth.wrapping_sub(third.skip().depth);
                (first_length == second_length).then(|| third.seq())
            })
            .unwrap_or(prev.seq());
        Skip { depth, seq }
    }

    /// Returns the record that was live at a readable `revision`, searching back from `newest`.
    pub(crate) fn as_of<'a>(&'a self, newest: &'a Record, revision: i64) -> Option<&'a Record> {
        assert!(revision >= self.compact_revision);
        let mut record = newest;
        while record.mod_revision() > revision {
            // About half of all skips lead to the predecessor, which then needs no second lookup.
            let further = Some(record.skip().seq).filter(|seq| *seq != record.prev_seq());
            record = match further.and_then(|seq| self.superseded(seq)) {
                Some(skipped_to) if skipped_to.mod_revision() > revision => skipped_to,
                // A missing predecessor is a compacted tombstone, so the key did not exist.
                _ => self.superseded(record.prev_seq())?,
            };
        }
        (!record.is_tombstone()).then_some(record)
    }

    /// Returns the record that `record` replaced, or `None` for a creation or if the previous revision is
    /// compacted. `record` must belong to this state.
    pub fn previous(&self, record: &Record) -> Option<&Record> {
        // Records replaced at or before the compact revision are already discarded, so no check is needed.
        self.superseded(record.prev_seq())
            .filter(|prev| !prev.is_tombstone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::caller::Caller;
    use crate::command::{Command, Compact, Put};
    use crate::store::Store;

    fn put(store: &mut Store) {
        let put = Put {
            key: "k".into(),
            ..Put::default()
        };
        store.apply(0, &Caller::default(), &Command::Put(put)).unwrap();
    }

    /// Returns the number of links that reading the record of `revision` follows.
    fn steps_to(state: &State, revision: i64) -> u32 {
        let mut record = state.get(b"k").unwrap();
        let mut steps = 0;
        while record.mod_revision() > revision {
            let skipped_to = state
                .superseded(record.skip().seq)
                .filter(|r| r.mod_revision() > revision);
            record = skipped_to.unwrap_or_else(|| state.superseded(record.prev_seq()).unwrap());
            steps += 1;
        }
        assert_eq!(state.as_of(state.get(b"k").unwrap(), revision), Some(record));
        steps
    }

    #[test]
    fn finding_an_old_record_takes_logarithmic_steps_also_after_compaction() {
        let mut store = Store::new();
        (0..5000).for_each(|_| put(&mut store));
        let check = |state: &State| {
            let steps = (state.compact_revision().max(2)..=state.revision())
                .map(|r| steps_to(state, r))
                .max();
            assert!(
                steps.unwrap() <= 36,
                "{steps:?} steps in a chain of some thousand"
            );
        };
        check(&store.state);
        let compact = Command::Compact(Compact { revision: 3333 });
        store.apply(0, &Caller::default(), &compact).unwrap();
        (0..5000).for_each(|_| put(&mut store));
        check(&store.state);
    }
}
