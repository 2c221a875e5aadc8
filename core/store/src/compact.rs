//! Compaction, which discards the records that no read at or after the compact revision can see.

use crate::error::CommandError;
use crate::record::Record;
use crate::state::State;
use crate::write::key_cost_bytes;

impl State {
    /// Makes `revision` the oldest readable one.
    ///
    /// Keeps all records from `revision` onwards, including tombstones, and each older put that is still live
    /// at `revision`. The other records are freed by the thread that drops the last earlier state.
    pub(crate) fn compact(&mut self, revision: i64) -> Result<(), CommandError> {
        if revision <= self.compact_revision {
            return Err(CommandError::Compacted {
                requested: revision,
                compact_revision: self.compact_revision,
            });
        }
        self.check_reached(revision)?;
        self.forget_keys_deleted_before(revision);
        self.live.release_old_entries();
        let discarded = self.log.compact(revision);
        self.record_count -= discarded.count;
        self.size_bytes -= discarded.cost_bytes;
        self.history_key_bytes -= discarded.key_bytes;
        self.expiring_bytes -= discarded.expiring_bytes;
        if let Some(tree) = &mut self.tree {
            tree.nodes.release_old_entries();
            // The previous compact revision is used, because the newest events may not be delivered yet.
            tree.events.drop_oversized(self.compact_revision);
        }
        self.compact_revision = revision;
        self.written.compacted_records += discarded.count;
        Ok(())
    }

    /// Removes the keys whose newest record is a tombstone from before `revision`.
    fn forget_keys_deleted_before(&mut self, revision: i64) {
        let tombstones = self.tombstones.clone();
        let compacted = (self.log.seq_at_revision(revision) - self.log.first_seq()) as usize;
        // Both the index and the start of the log contain these tombstones, so the shorter one is scanned.
        let gone: Vec<&Record> = if tombstones.len() <= compacted {
            tombstones
                .iter()
                .filter(|record| record.mod_revision() < revision)
                .collect()
        } else {
            let mut newest = tombstones.finder();
            let is_gone = |record: &&Record| {
                record.is_tombstone() && newest.get(record.key()).map(Record::seq) == Some(record.seq())
            };
            self.log.iter().take(compacted).filter(is_gone).collect()
        };
        self.size_bytes -= gone.iter().copied().map(key_cost_bytes).sum::<u64>();
        self.tombstones.remove_all(gone);
    }
}
