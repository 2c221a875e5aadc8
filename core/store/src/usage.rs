//! Finds the keys whose past takes the most space, so that a user learns why the store is full.
//!
//! The past is kept in two places: the *change log* of who changed each key, and the *old revisions* that remain until
//! a compaction.

use std::cmp::Reverse;
use std::collections::HashMap;

use crate::auth::Access;
use crate::key::KeyRange;
use crate::state::State;
use crate::write::record_cost_bytes;

const MAX_LISTED_KEYS: usize = 3;
/// Only the newest records are counted, up to this number and this total length of their keys.
const MAX_RECORDS: usize = 500_000;
const MAX_HASHED_BYTES: usize = 64 << 20;

impl State {
    /// Returns the readable keys with the most bytes in the change log, largest first. It visits the whole log.
    pub fn largest_in_change_log(&self, access: &Access<'_>) -> Vec<(&[u8], u64)> {
        let changes = self.all_logged_changes();
        largest_keys(
            changes.map(|change| (change.record.key(), change.cost_bytes())),
            access,
        )
    }

    /// Like [`State::largest_in_change_log`], for the values that the newest 500,000 writes have replaced.
    pub fn largest_in_old_revisions(&self, access: &Access<'_>) -> Vec<(&[u8], u64)> {
        // `seq` numbers the writes.
        let newest = (self.log.first_seq()..self.log.next_seq()).rev();
        let old = newest
            .take(MAX_RECORDS)
            .filter_map(|seq| self.log.replaced_by(seq));
        largest_keys(
            old.map(|record| (record.key(), record_cost_bytes(record))),
            access,
        )
    }
}

/// Adds up the bytes of each key, and returns the largest sums among the keys that the caller may read.
fn largest_keys<'a>(
    records: impl Iterator<Item = (&'a [u8], u64)>,
    access: &Access<'_>,
) -> Vec<(&'a [u8], u64)> {
    let mut sums = HashMap::new();
    let mut hashed_bytes = 0;
    for (key, bytes) in records {
        *sums.entry(key).or_insert(0) += bytes;
        hashed_bytes += key.len();
        if hashed_bytes > MAX_HASHED_BYTES {
            break;
        }
    }

    // Among many small keys, the largest is not the cause. So a key needs a thousandth of the total to be listed.
    let min_bytes = sums.values().sum::<u64>() / 1_000;
    let mut largest = Vec::new();
    for (key, bytes) in sums.into_iter().filter(|&(_, bytes)| bytes >= min_bytes) {
        // Keep the list sorted by falling size, and then by key. Permissions are checked only for a key that would
        // enter it.
        let at = largest.partition_point(|&(other, size)| (Reverse(size), other) < (Reverse(bytes), key));
        if at < MAX_LISTED_KEYS && access.may_read(KeyRange::Single(key)) {
            largest.insert(at, (key, bytes));
            largest.truncate(MAX_LISTED_KEYS);
        }
    }
    largest
}
