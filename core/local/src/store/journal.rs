//! Notes the reads of a [`Store`] in its [journal](crate::journal).

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use cfgstore_client::{RangeResult, StoreRevision};

use super::{ReadGuard, Store};

const RECENT_READS: usize = 4_096;

/// Remembers hashes of the latest reads, so that a repeated one takes no lock.
pub(super) struct RecentReads(Box<[AtomicU64; RECENT_READS]>);

impl RecentReads {
    pub fn new() -> RecentReads {
        // An array would be built on the caller's stack, which may be small.
        let slots: Box<[AtomicU64]> = (0..RECENT_READS).map(|_| AtomicU64::new(0)).collect();
        RecentReads(slots.try_into().expect("the length is that of the array"))
    }

    /// Returns the slot of a name, and the value that it has after a read at this position.
    #[inline]
    fn slot(&self, name: &[u8], at: StoreRevision) -> (&AtomicU64, u64) {
        let mix = |hash: u64, word: u64| (hash.rotate_left(29) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let (words, rest) = name.as_chunks();
        let hash = (words.iter()).fold(name.len() as u64, |hash, word| {
            mix(hash, u64::from_le_bytes(*word))
        });
        let last_word = match name.last_chunk() {
            Some(word) => u64::from_le_bytes(*word),
            None => rest.iter().fold(0, |word, &byte| (word << 8) | u64::from(byte)),
        };
        let hash = mix(hash, last_word);
        let slot = &self.0[(hash >> (u64::BITS - RECENT_READS.ilog2())) as usize];
        (slot, mix(hash ^ at.cluster_id, at.revision as u64))
    }
}

impl Store {
    /// Notes a read from the mirror. `name` may be a key followed by a path into its value. `key_length` is the length
    /// of that key, or `None` if there was none.
    #[inline(never)]
    pub fn note_read(&self, guard: &ReadGuard, name: &[u8], key_length: Option<usize>) {
        if let Some(at) = guard.0.snapshot_position()
            && !guard.0.skips_journal
        {
            self.note_read_at(at, name, key_length);
        }
    }

    #[inline]
    pub(super) fn has_noted(&self, at: StoreRevision, name: &[u8]) -> bool {
        let (slot, value) = self.shared.recent_reads.slot(name, at);
        slot.load(Relaxed) == value
    }

    pub(super) fn note_read_at(&self, at: StoreRevision, name: &[u8], key_length: Option<usize>) {
        let (slot, value) = self.shared.recent_reads.slot(name, at);
        if slot.load(Relaxed) == value {
            return;
        }
        let layer = self.shared.first_layer.bytes();
        self.shared.journal.with(|journal| {
            journal.note_read(layer, name, key_length, at);
            slot.store(value, Relaxed);
        });
    }

    /// Notes a test of presence. If the name has no value, the test has told all that a read would.
    pub(super) fn note_test_at(&self, at: StoreRevision, name: &[u8], key_length: Option<usize>) {
        let Some(key_length) = key_length else {
            return self.note_read_at(at, name, None);
        };
        let (slot, after_read) = self.shared.recent_reads.slot(name, at);
        let after_test = !after_read;
        if [after_read, after_test].contains(&slot.load(Relaxed)) {
            return;
        }
        let layer = self.shared.first_layer.bytes();
        self.shared.journal.with(|journal| {
            journal.note_presence(layer, name, key_length, at);
            slot.store(after_test, Relaxed);
        });
    }

    /// Notes a listing. If a limit has cut it short, only its keys count as read.
    pub(super) fn note_listing(&self, prefix: &[u8], found: &RangeResult) {
        let layer = self.shared.first_layer.bytes();
        let at = StoreRevision {
            cluster_id: found.cluster_id,
            revision: found.revision,
        };
        self.shared.journal.with(|journal| {
            let keys = found.kvs.iter().map(|kv| &kv.key[..]);
            if found.more {
                keys.for_each(|key| journal.note_read(layer, key, Some(key.len()), at));
            } else {
                journal.note_listing(layer, prefix, keys, at);
            }
        });
    }
}
