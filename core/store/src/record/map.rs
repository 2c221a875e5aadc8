//! Records by key.

use std::hint::black_box;

use super::Record;
use crate::btree::{BTree, Change, Entry, Iter};
use crate::key::{Key, KeyRange};

/// At most one record per key. An entry is only the pointer to the record.
pub(crate) type RecordMap = BTree<Record>;

impl Entry for Record {
    type Key = [u8];
    type OwnedKey = Key;

    #[inline]
    fn key(&self) -> &[u8] {
        Record::key(self)
    }

    fn to_key(&self) -> Key {
        Record::to_key(self)
    }

    #[inline]
    fn prefetch(&self) {
        black_box(self.long_key().map(|key| key.as_bytes().len()));
    }
}

impl Record {
    /// Returns the change that inserts this record, or else removes its key.
    pub(crate) fn to_change(&self, is_inserted: bool) -> Change<Record, &[u8]> {
        if is_inserted {
            Change::Put(self.clone())
        } else {
            Change::Remove(self.key())
        }
    }
}

impl RecordMap {
    /// Returns the records of a range, in key order.
    pub fn records(&self, keys: KeyRange<'_>) -> Iter<'_, Record> {
        self.range::<[u8], _>(keys.bounds())
    }

    /// Inserts the tombstones and removes the keys of the other records. The keys must be distinct and sorted.
    pub fn follow_deletions<'a>(&mut self, records: impl Iterator<Item = &'a Record>) {
        self.update(records.map(|record| record.to_change(record.is_tombstone())));
    }

    /// Removes the keys of records, which must be distinct and may be in any order.
    pub fn remove_all(&mut self, mut records: Vec<&Record>) {
        // Range deletions produce sorted runs, for which the stable sort is fast.
        records.sort_by_key(|&record| record.key());
        self.update(records.into_iter().map(|record| Change::Remove(record.key())));
    }
}
