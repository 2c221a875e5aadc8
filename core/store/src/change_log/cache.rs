//! Tables that spare the writer most searches of the change log.

use std::collections::VecDeque;

use super::LoggedChange;
use super::callers::RecentCallers;
use crate::record::Record;

/// Maximum number of recent records whose ordinals are kept. A full log has fewer changes.
const MAX_ORDINALS: u64 = 1 << 17;
/// Stands for a record that may or may not be logged.
const UNKNOWN: u32 = u32::MAX;

/// A full log has fewer than 30 changes per bucket on average, which is far below the default retention count.
const BUCKET_BITS: u32 = 12;

/// The writer's tables. They never change the result of a command, and they are not in snapshots.
///
/// Readers have no use for them, so a clone is empty. The tables therefore need not be persistent.
#[derive(Default)]
pub(super) struct Cache {
    pub callers: RecentCallers,
    /// The ordinals of the retained changes by the sequence numbers of their records, from `first_seq` onwards.
    ordinals: VecDeque<u32>,
    first_seq: u64,
    /// The number of retained changes in each bucket. It is empty until the first sweep.
    counts: Vec<u32>,
}

impl Clone for Cache {
    fn clone(&self) -> Cache {
        Cache::default()
    }
}

/// A hash of a key. Keys that share a bucket only cost a search, so the hash need not resist attacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bucket(u16);

impl Bucket {
    pub fn of(key: &[u8]) -> Bucket {
        let mix = |hash: u64, word: u64| (hash.rotate_left(26) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let (words, rest) = key.as_chunks();
        let last = rest.iter().fold(0, |word, &byte| word << 8 | u64::from(byte));
        let hash = words.iter().copied().map(u64::from_le_bytes).fold(0, mix);
        Bucket((mix(hash, last) >> (64 - BUCKET_BITS)) as u16)
    }
}

impl Cache {
    /// Returns the ordinal of a record's change if that is certainly retained.
    pub fn ordinal(&self, record: &Record) -> Option<u32> {
        let ordinal = *self.ordinals.get(self.index_of(record)?)?;
        (ordinal != UNKNOWN).then_some(ordinal)
    }

    fn index_of(&self, record: &Record) -> Option<usize> {
        usize::try_from(record.seq().checked_sub(self.first_seq)?).ok()
    }

    /// Keeps the ordinal of a change whose record is newer than all earlier ones.
    pub fn keep_ordinal(&mut self, change: &LoggedChange) {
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

    /// Counts all retained changes, unless they are counted already.
    pub fn start_counting<'a>(&mut self, changes: impl Iterator<Item = &'a LoggedChange>) {
        if self.counts.is_empty() {
            self.counts = vec![0; 1 << BUCKET_BITS];
            changes.for_each(|change| self.added(change));
        }
    }

    /// Returns whether the key of a change may have more than `count` retained changes.
    pub fn may_have_more(&self, change: &LoggedChange, count: u32) -> bool {
        let in_bucket = self.counts.get(usize::from(change.bucket.0));
        in_bucket.is_none_or(|&in_bucket| in_bucket > count)
    }

    pub fn added(&mut self, change: &LoggedChange) {
        if let Some(count) = self.counts.get_mut(usize::from(change.bucket.0)) {
            *count += 1;
        }
    }

    pub fn pruned(&mut self, change: &LoggedChange) {
        if let Some(count) = self.counts.get_mut(usize::from(change.bucket.0)) {
            *count -= 1;
        }
        let index = self.index_of(&change.record);
        if let Some(ordinal) = index.and_then(|index| self.ordinals.get_mut(index)) {
            *ordinal = UNKNOWN;
        }
    }
}
