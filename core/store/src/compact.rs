//! Compaction, which discards the records that no read at or after the compact revision can see.

use std::sync::Arc;

use crate::error::CommandError;
use crate::record::Record;
use crate::state::State;
use crate::write::{key_cost_bytes, record_cost_bytes};

impl State {
    /// Makes `revision` the oldest readable one.
    ///
    /// Keeps all records from `revision` onwards, including tombstones, and each older put that is still live
    /// at `revision`.
    pub(crate) fn compact(&mut self, revision: i64) -> Result<(), CommandError> {
        if revision <= self.compact_revision {
            return Err(CommandError::Compacted {
                requested: revision,
                compact_revision: self.compact_revision,
            });
        }
        if revision > self.revision {
            return Err(CommandError::FutureRevision {
                requested: revision,
                revision: self.revision,
            });
        }
        let before = self.record_count;
        let first_seq = self.log.first_seq();
        let keep_from = self.log.seq_at_revision(revision);
        let replaced = self.drop_survivors_and_mark_replaced(revision);
        let (live, tombstones) = (self.live.clone(), self.tombstones.clone());
        let (mut live, mut newest_tombstones) = (live.finder(), tombstones.finder());
        let (mut deleted, mut survivors) = (Vec::new(), Vec::new());
        let compacted = self.log.iter_from(first_seq);
        for record in compacted.take((keep_from - first_seq) as usize) {
            let key = record.shared_key();
            let is_newest =
                |newest: Option<&Record>| newest.is_some_and(|newest| newest.seq() == record.seq());
            if replaced.contains(record.seq() - first_seq) {
                self.account_for_discarded(&record);
            } else if record.is_tombstone() {
                // The key was not written again up to `revision`, so this may still be its newest record.
                if is_newest(newest_tombstones.get(key)) {
                    deleted.push((key.clone(), None));
                    self.size_bytes -= key_cost_bytes(&record);
                }
                self.account_for_discarded(&record);
            } else if !is_newest(live.get(key)) {
                survivors.push((record.seq(), Some(record)));
            }
        }
        // Range deletions produce sorted runs, for which the stable sort is fast.
        deleted.sort_by(|(a, _), (b, _)| a.cmp(b));
        self.tombstones.update(deleted);
        self.survivors.update(survivors);
        self.log.cut_before(keep_from);
        if let Some(tree) = &mut self.tree {
            // The previous compact revision is used, because the newest events may not be delivered yet.
            Arc::make_mut(tree).events.drop_oversized(self.compact_revision);
        }
        self.compact_revision = revision;
        self.written.compacted_records += before - self.record_count;
        Ok(())
    }

    /// Finds the records that were replaced at or before `revision`. Drops those that are survivors, and
    /// returns the log offsets of the others.
    fn drop_survivors_and_mark_replaced(&mut self, revision: i64) -> SeqSet {
        let first_seq = self.log.first_seq();
        let end = self.log.seq_at_revision(revision + 1);
        let mut replaced = SeqSet::with_capacity(end - first_seq);
        for record in self.log.iter_from(first_seq).take((end - first_seq) as usize) {
            if record.prev_seq() >= first_seq {
                replaced.insert(record.prev_seq() - first_seq);
            } else if record.prev_seq() != 0
                && let Some(survivor) = self.survivors.remove(&record.prev_seq())
            {
                self.account_for_discarded(&survivor);
            }
        }
        replaced
    }

    /// Subtracts a discarded record, which must not be live, from the counters.
    fn account_for_discarded(&mut self, record: &Record) {
        self.record_count -= 1;
        self.history_key_bytes -= record.key().len() as u64;
        self.size_bytes -= record_cost_bytes(record);
    }
}

/// A bit set of log offsets.
struct SeqSet(Vec<u64>);

impl SeqSet {
    fn with_capacity(count: u64) -> SeqSet {
        SeqSet(vec![0; count.div_ceil(64) as usize])
    }

    fn insert(&mut self, number: u64) {
        self.0[(number / 64) as usize] |= 1 << (number % 64);
    }

    fn contains(&self, number: u64) -> bool {
        self.0[(number / 64) as usize] & 1 << (number % 64) != 0
    }
}
