//! Finds the record of a key at an old revision.
//!
//! Each record links to the previous record of its key by sequence number. It also has a skip link, as in a
//! skew-binary list, so that a search takes a logarithmic number of steps. If the last two skips in the chain
//! have equal length, a new record skips over both. Otherwise it starts a run of records that all skip to
//! its predecessor. Within a run, a put reads no older record, which would not be in the cache.
//!
//! Any earlier record is a correct skip target. Skip links are therefore not persisted, and a reloaded chain
//! may have different ones.

use crate::key::KeyRange;
use crate::record::{Record, Skip};
use crate::state::State;

/// Number of consecutive records of a key that skip to the same one. It must be of the form 2^k - 1.
const RUN: u64 = 7;

/// Returns the position of a record in its run, starting at 1, or 0 if it joins two skips.
///
/// Complete skips have the lengths 2^k - 1, and the chain up to any record consists of the longest that fit.
fn position_in_run(depth: u32) -> u64 {
    let mut rest = u64::from(depth);
    while rest > RUN {
        rest -= (1 << (rest + 1).ilog2()) - 1;
    }
    rest
}

impl State {
    /// Returns the skip for a record whose predecessor is `prev`.
    pub(crate) fn skip_after(&self, prev: Option<&Record>) -> Skip {
        let Some(prev) = prev else { return Skip::default() };
        let skip = prev.skip();
        let depth = skip.depth.wrapping_add(1);
        let seq = match position_in_run(depth) {
            0 => self
                .log
                .get(skip.seq)
                .map_or(prev.seq(), |second| second.skip().seq),
            1 => prev.seq(),
            _ => skip.seq,
        };
        Skip { depth, seq }
    }

    /// Returns the record that was live at a readable `revision`, searching back from `newest`.
    pub(crate) fn as_of<'a>(&'a self, newest: &'a Record, revision: i64) -> Option<&'a Record> {
        assert!(revision >= self.compact_revision);
        let mut record = newest;
        // A skip to this number or below goes too far. The records of a run would repeat the same lookup.
        let mut too_far = 0;
        while record.mod_revision() > revision {
            let skip = record.skip().seq;
            if skip > too_far && skip != record.prev_seq() {
                if let Some(target) = self
                    .log
                    .get(skip)
                    .filter(|target| target.mod_revision() > revision)
                {
                    record = target;
                    continue;
                }
                too_far = skip;
            }
            record = self.predecessor(record)?;
        }
        (!record.is_tombstone()).then_some(record)
    }

    /// Returns the record that `record` replaced, or `None` for a creation or if the previous revision is
    /// compacted. `record` must belong to this state.
    pub fn previous(&self, record: &Record) -> Option<&Record> {
        self.log.replaced_by(record.seq())
    }

    /// Like [`State::previous`], but a creation leads to the tombstone before it.
    pub(crate) fn predecessor(&self, record: &Record) -> Option<&Record> {
        if record.is_creation() {
            // A missing predecessor is a compacted tombstone, so the key did not exist.
            self.log.get(record.prev_seq())
        } else {
            self.previous(record)
        }
    }

    /// Returns every put in a range that a read or a watch can still reach, at any revision.
    pub fn retained_puts(&self, keys: KeyRange<'_>) -> Vec<&Record> {
        let earlier = |record: &&Record| self.predecessor(record);
        let newest = self.live.records(keys).chain(self.tombstones.records(keys));
        let all = newest.flat_map(|record| std::iter::successors(Some(record), earlier));
        all.filter(|record| !record.is_tombstone()).collect()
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
