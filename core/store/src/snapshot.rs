//! Iteration over all records of a state, for snapshots and checkpoints.

use crate::log::LogIter;
use crate::record::Record;
use crate::state::State;

impl State {
    /// Returns all retained records in sequence order, as [`StateLoader`](crate::StateLoader) expects them.
    ///
    /// The call scans all puts and allocates a pointer for each record older than the log.
    pub fn records_in_seq_order(&self) -> Records {
        self.records_since(1)
    }

    /// Returns the retained records from `seq` onwards, in order. If `seq` is at least
    /// [`State::first_log_seq`], only the log is read.
    pub fn records_since(&self, seq: u64) -> Records {
        let first_log_seq = self.log.first_seq();
        let mut old = Vec::new();
        if seq < first_log_seq {
            let records = self.live.iter().chain(self.log.replaced());
            old.extend(
                records
                    .filter(|record| (seq..first_log_seq).contains(&record.seq()))
                    .cloned(),
            );
            // Reading the numbers in each comparison would miss the cache.
            old.sort_by_cached_key(Record::seq);
        }
        Records {
            old: old.into_iter(),
            log: self.log.iter_from(seq),
        }
    }

    /// Returns whether record `seq` of `key` is retained. Checkpoints use this to find compacted records,
    /// which are always below [`State::first_log_seq`].
    pub fn is_kept(&self, key: &[u8], seq: u64) -> bool {
        if seq >= self.log.first_seq() {
            return seq < self.log.next_seq();
        }
        self.retained(key, seq).is_some()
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
