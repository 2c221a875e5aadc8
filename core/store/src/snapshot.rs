//! Iteration over all records of a state, for snapshots and checkpoints.

use crate::log::LogIter;
use crate::record::Record;
use crate::state::State;

impl State {
    /// Returns all retained records in sequence order, as [`StateLoader`](crate::StateLoader) expects them.
    ///
    /// The call scans all puts and allocates a pointer for each record older than the log.
    pub fn records_in_seq_order(&self) -> Records {
        let puts = self.live.iter().chain(self.log.replaced());
        let first_log_seq = self.log.first_seq();
        let mut old = Vec::new();
        // The scan misses the cache for each record, and finds nothing before the first compaction.
        if first_log_seq > 1 {
            old.extend(puts.filter(|record| record.seq() < first_log_seq).cloned());
            // Reading the numbers in each comparison would miss the cache.
            old.sort_by_cached_key(Record::seq);
        }
        Records {
            old: old.into_iter(),
            log: self.log.iter_from(first_log_seq),
        }
    }
}

/// An iterator over records in sequence order. It owns its data and can be sent to another thread.
#[derive(Clone)]
pub struct Records {
    old: std::vec::IntoIter<Record>,
    log: LogIter,
}

impl Iterator for Records {
    type Item = Record;

    fn next(&mut self) -> Option<Record> {
        self.old.next().or_else(|| self.log.next())
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = self.old.len() + self.log.size_hint().0;
        (left, Some(left))
    }
}

impl ExactSizeIterator for Records {}
