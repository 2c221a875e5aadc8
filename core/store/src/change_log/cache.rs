//! Tables that spare the writer most searches of the change log.

use std::collections::VecDeque;

use super::callers::RecentCallers;
use super::{LoggedChange, Position, position_of};
use crate::key::KeyHash;
use crate::record::Record;

/// Maximum number of recent records whose ordinals are kept. A full log has fewer changes.
const MAX_ORDINALS: u64 = 1 << 17;
/// Stands for a record that may or may not be logged.
const UNKNOWN: u32 = u32::MAX;

/// A full log has fewer than 30 changes per bucket on average, which is far below the default retention count.
const BUCKETS: usize = 4_096;

/// The writer's tables. They never change the result of a command, and they are not in snapshots.
///
/// The tables cover only the changes that were written since their creation, because a loaded change may have the
/// sequence number of another record, or any ordinal. Readers have no use for the tables, so a clone is empty.
#[derive(Default)]
pub(super) struct Cache {
    pub callers: RecentCallers,
    /// The ordinals of the retained changes by the sequence numbers of their records, from `first_seq` onwards.
    ordinals: VecDeque<u32>,
    first_seq: u64,
    /// `None` until a change is written.
    counts: Option<Counts>,
}

/// The number of retained changes in each [`Bucket`], from the position `first` onwards.
struct Counts {
    first: Position,
    by_bucket: Vec<u32>,
}

impl Clone for Cache {
    fn clone(&self) -> Cache {
        Cache::default()
    }
}

/// A hash of a key. Keys that share a bucket only cost a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bucket(u16);

impl Bucket {
    pub fn of(key: &[u8]) -> Bucket {
        Bucket(KeyHash::of(key).slot(BUCKETS) as u16)
    }
}

impl Cache {
    /// Returns the ordinal of a record's change if that is certainly retained. The record must come from the
    /// state's keys, and not from the change log.
    pub fn ordinal(&self, record: &Record) -> Option<u32> {
        let ordinal = *self.ordinals.get(self.index_of(record)?)?;
        (ordinal != UNKNOWN).then_some(ordinal)
    }

    fn index_of(&self, record: &Record) -> Option<usize> {
        usize::try_from(record.seq().checked_sub(self.first_seq)?).ok()
    }

    /// Notes a change whose record is newer than all earlier ones.
    pub fn written(&mut self, change: &LoggedChange) {
        let counts = self.counts.get_or_insert_with(|| Counts {
            first: position_of(&change.record),
            by_bucket: vec![0; BUCKETS],
        });
        counts.by_bucket[usize::from(change.bucket.0)] += 1;

        let seq = change.record.seq();
        while let Some(&oldest) = self.ordinals.front()
            && (oldest == UNKNOWN || seq - self.first_seq >= MAX_ORDINALS)
        {
            self.ordinals.pop_front();
            self.first_seq += 1;
        }
        if self.ordinals.is_empty() {
            self.first_seq = seq;
        }
        while self.first_seq + (self.ordinals.len() as u64) < seq {
            self.ordinals.push_back(UNKNOWN);
        }
        self.ordinals.push_back(change.ordinal);
    }

    /// Returns whether a change may be followed by at least `count` changes of its key.
    pub fn may_be_followed_by(&self, position: Position, change: &LoggedChange, count: u32) -> bool {
        match &self.counts {
            Some(counts) if position >= counts.first => {
                counts.by_bucket[usize::from(change.bucket.0)] > count
            }
            _ => true,
        }
    }

    pub fn pruned(&mut self, change: &LoggedChange) {
        if let Some(counts) = &mut self.counts
            && position_of(&change.record) >= counts.first
        {
            counts.by_bucket[usize::from(change.bucket.0)] -= 1;
            let index = self.index_of(&change.record);
            if let Some(ordinal) = index.and_then(|index| self.ordinals.get_mut(index)) {
                *ordinal = UNKNOWN;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change_log::Commit;
    use crate::record::{RecordMeta, Skip};

    fn change(seq: u64) -> LoggedChange {
        let meta = RecordMeta {
            seq,
            mod_revision: seq as i64,
            ..RecordMeta::default()
        };
        let commit = Commit {
            time_unix_ms: 0,
            caller: Default::default(),
        };
        let record = Record::new(b"k", b"", &meta, Skip::default(), None);
        LoggedChange::new(record, commit, (0, 0), seq as u32)
    }

    #[test]
    fn only_recent_retained_changes_have_ordinals() {
        let mut cache = Cache::default();
        let ordinals = |cache: &Cache| [4, 5, 6, 7, 8, 9].map(|seq| cache.ordinal(&change(seq).record));
        [5, 7, 8].into_iter().for_each(|seq| cache.written(&change(seq)));
        cache.pruned(&change(7));
        assert_eq!(ordinals(&cache), [None, Some(5), None, None, Some(8), None]);
        cache.written(&change(5 + MAX_ORDINALS));
        assert_eq!(ordinals(&cache), [None, None, None, None, Some(8), None]);
        cache.written(&change(1 << 31));
        assert_eq!(cache.ordinals, [1 << 31]);
    }

    #[test]
    fn loaded_changes_are_not_counted() {
        let mut cache = Cache::default();
        [5, 6].into_iter().for_each(|seq| cache.written(&change(seq)));
        cache.pruned(&change(3));
        let is_followed = |seq, count| cache.may_be_followed_by((seq, 0), &change(seq as u64), count);
        assert!(is_followed(5, 1) && !is_followed(5, 2));
        assert!(is_followed(4, 100));
    }
}
