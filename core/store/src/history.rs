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

/// Returns whether the record at `depth` skips further than to its predecessor.
///
/// Skips have the lengths 2^k - 1, and the path from a record to the first one uses the longest that fit. The
/// record's own skip is the one that remains. Computing it avoids reading older records, which are not cached.
fn skips_far(depth: u32) -> bool {
    let (mut rest, mut length) = (u64::from(depth), 0);
    while rest > 0 {
        length = (1 << (rest + 1).ilog2()) - 1;
        rest -= length;
    }
    length > 1
}

impl State {
    /// Returns the skip for a record whose predecessor is `prev`.
    pub(crate) fn skip_after(&self, prev: Option<&Record>) -> Skip {
        let Some(prev) = prev else { return Skip::default() };
        let depth = prev.skip().depth.wrapping_add(1);
        let second = skips_far(depth).then(|| self.log.get(prev.skip().seq)).flatten();
        let seq = second.map_or(prev.seq(), |second| second.skip().seq);
        Skip { depth, seq }
    }

    /// Returns the record that was live at a readable `revision`, searching back from `newest`.
    pub(crate) fn as_of<'a>(&'a self, newest: &'a Record, revision: i64) -> Option<&'a Record> {
        assert!(revision >= self.compact_revision);
        let mut record = newest;
        while record.mod_revision() > revision {
            // About half of all skips lead to the predecessor, which then needs no second lookup.
            let further = Some(record.skip().seq).filter(|seq| *seq != record.prev_seq());
            record = match further.and_then(|seq| self.log.get(seq)) {
                Some(skipped_to) if skipped_to.mod_revision() > revision => skipped_to,
                // A missing predecessor is a compacted tombstone, so the key did not exist.
                _ if record.is_creation() => self.log.get(record.prev_seq())?,
                _ => self.previous(record)?,
            };
        }
        (!record.is_tombstone()).then_some(record)
    }

    /// Returns the record that `record` replaced, or `None` for a creation or if the previous revision is
    /// compacted. `record` must belong to this state.
    pub fn previous(&self, record: &Record) -> Option<&Record> {
        self.log.replaced_by(record.seq())
    }

    /// Returns record `seq` of `key`, if it is retained.
    pub(crate) fn retained(&self, key: &[u8], seq: u64) -> Option<&Record> {
        // A record that is older than the log is retained only if it was live at the compact revision.
        let record = self
            .log
            .get(seq)
            .or_else(|| self.as_of(self.newest(key)?, self.compact_revision));
        record.filter(|record| record.seq() == seq && record.key() == key)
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
                .log
                .get(record.skip().seq)
                .filter(|r| r.mod_revision() > revision);
            record = skipped_to.unwrap_or_else(|| state.previous(record).unwrap());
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
