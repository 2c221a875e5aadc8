//! Estimates whether the next publish of a mirror (the host's copy of the store in shared memory) is so short that a
//! thread with other duties can make it.
//!
//! Handing a small change to the publisher's own thread would cost more than publishing it. A generation of the mirror
//! is a *base* file with all keys, and perhaps a *delta* file with the changes since. A publish is quick if it writes
//! only a small file of either kind.

use super::Publisher;
use crate::Snapshot;
use crate::sys::COPY_MAX_BYTES;

/// The largest file that a quick publish writes.
const MAX_WRITTEN_BYTES: u64 = COPY_MAX_BYTES as u64;
/// The most memory that a quick publish frees. Freeing this much takes about as long as writing the largest file.
const MAX_FREED_BYTES: u64 = 512 << 10;
/// An upper bound of what a change adds to a file beside its key and value: a record, its place in the order, and
/// padding.
pub(super) const BYTES_PER_CHANGE: u64 = 128;

impl Publisher {
    /// Returns whether publishing `count` changes, whose keys and values have `bytes` in all, writes and frees only
    /// small files in memory, and waits for no thread.
    pub fn is_quick(&self, count: usize, bytes: usize) -> bool {
        let Some(current) = &self.current else {
            return false;
        };
        // A disk, a thread that is writing a new base, and much memory to free can each make a publish slow.
        if !self.is_in_memory || self.rebase.is_some() || self.outdated_bytes > MAX_FREED_BYTES {
            return false;
        }

        let base = current.base().header();
        let journal_bytes = current.record().map_or(0, |record| record.header().file_size);
        let added_bytes = journal_bytes + count as u64 * BYTES_PER_CHANGE + bytes as u64;
        if current.size_bytes() + added_bytes <= MAX_WRITTEN_BYTES {
            // Even a new base is small.
            return true;
        }

        // Estimate the new delta: the present one plus the changes. A quarter more allows for the index, which doubles
        // at certain sizes.
        let delta_bytes =
            (current.size_bytes() - base.file_size) * 5 / 4 + added_bytes + 2 * BYTES_PER_CHANGE;
        delta_bytes <= MAX_WRITTEN_BYTES && !self.must_rewrite(base, delta_bytes, self.delta_bytes_written)
    }
}

/// Returns the size of the files of `previous` that `next` does not use.
pub(super) fn bytes_replaced(previous: &Snapshot, next: &Snapshot) -> u64 {
    if previous.base_generation() == next.base_generation() {
        previous.size_bytes() - previous.base().header().file_size
    } else {
        previous.size_bytes()
    }
}
