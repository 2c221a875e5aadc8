//! One version of one key.
//!
//! Each put or tombstone is allocated once, together with its value. The live map, the watch history, the
//! change log and the writers of snapshots and checkpoints all share it. A record refers to its predecessor
//! by sequence number, so there are no pointer chains.
//!
//! Records are most of a member's memory, so their layout is compact:
//!
//! | bytes    | content                                                  |
//! |----------|----------------------------------------------------------|
//! | 24       | the reference count, a pointer to a long key, the length |
//! | 1        | two flags and the length of a short key                  |
//! | 0 to 39  | a short key                                              |
//! | about 20 | the numbers of [`Field`], [`packed`]                     |
//! | any      | the value                                                |

mod map;
mod packed;

use std::fmt;

use bytes::Bytes;
use triomphe::ThinArc;

use crate::key::Key;

pub(crate) use map::RecordMap;

/// A key up to this length is repeated in each record, where it ends within the first 64 bytes. The records of
/// a longer key share one copy, because the quota counts a key only once.
const SHORT_KEY_MAX_BYTES: usize = 39;

/// The parts of a record's first byte.
const TOMBSTONE_BIT: u8 = 1 << 7;
const DETACHED_BIT: u8 = 1 << 6;
const KEY_LENGTH_BITS: u8 = DETACHED_BIT - 1;

/// Maximum number of records in one revision. A sub-revision has 30 bits.
pub const MAX_RECORDS_PER_REVISION: u32 = 1 << 30;

/// One version of one key: a put or a tombstone. It is immutable, reference-counted and one pointer wide.
///
/// The key and value are never slices of a network buffer, so a record keeps no other memory alive.
#[derive(Clone)]
pub struct Record(ThinArc<Option<Key>, u8>);

/// The packed numbers. Some are relative to others, which usually makes them shorter.
enum Field {
    ModRevision,
    Sub,
    /// The sequence number XOR the mod revision.
    Seq,
    Version,
    Lease,
    /// The mod revision minus the create revision.
    Age,
    /// The sequence number minus the previous one.
    PrevDistance,
    /// The previous sequence number minus [`Skip::seq`].
    SkipDistance,
    SkipDepth,
}

/// The fields of a record other than its key, value and skip link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordMeta {
    /// The revision of the put that created the key; 0 in a tombstone.
    pub create_revision: i64,
    /// The revision that wrote this record.
    pub mod_revision: i64,
    /// The sub-revision: the index of the record within its revision.
    pub sub: u32,
    /// 1 for the put that created the key, one more for each put since; 0 in a tombstone.
    pub version: i64,
    /// The lease that the key is attached to, or 0.
    pub lease: i64,
    /// Whether the record deletes its key.
    pub tombstone: bool,
    /// Whether the key is a lock queue entry that was detached from its lease. The flag keeps it in the queue
    /// after the record with the lease is compacted.
    pub detached: bool,
    /// The store-wide sequence number, starting at 1.
    pub seq: u64,
    /// Sequence number of the key's previous record, which may be compacted, or 0.
    pub prev_seq: u64,
}

/// A link for finding older records of a key quickly; see [`crate::history`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Skip {
    /// Number of earlier records of the key, modulo 2^32.
    pub depth: u32,
    /// Sequence number of an earlier record of the key, or 0.
    pub seq: u64,
}

impl Record {
    /// Creates a record. It shares a long key with `sibling`, which is any other record of the same key.
    pub(crate) fn new(
        key: &[u8],
        value: &[u8],
        meta: &RecordMeta,
        skip: Skip,
        sibling: Option<&Record>,
    ) -> Record {
        assert!(
            meta.sub < MAX_RECORDS_PER_REVISION,
            "a revision holds at most 2^30 records"
        );
        let is_long = key.len() > SHORT_KEY_MAX_BYTES;
        let long_key = is_long.then(|| sibling.map_or_else(|| Key::copy_from(key), Record::to_key));
        let short_key = if is_long { &[] } else { key };
        let flag = |is_set: bool, bit: u8| if is_set { bit } else { 0 };

        let mut numbers = [0; packed::COUNT];
        numbers[Field::ModRevision as usize] = meta.mod_revision as u64;
        numbers[Field::Sub as usize] = meta.sub.into();
        numbers[Field::Seq as usize] = meta.seq ^ meta.mod_revision as u64;
        numbers[Field::Version as usize] = meta.version as u64;
        numbers[Field::Lease as usize] = meta.lease as u64;
        numbers[Field::Age as usize] = meta.mod_revision.wrapping_sub(meta.create_revision) as u64;
        numbers[Field::PrevDistance as usize] = meta.seq.wrapping_sub(meta.prev_seq);
        numbers[Field::SkipDistance as usize] = meta.prev_seq.wrapping_sub(skip.seq);
        numbers[Field::SkipDepth as usize] = skip.depth.into();

        let mut bytes = Vec::with_capacity(1 + short_key.len() + packed::MAX_BYTES + value.len());
        bytes.push(
            flag(meta.tombstone, TOMBSTONE_BIT) | flag(meta.detached, DETACHED_BIT) | short_key.len() as u8,
        );
        bytes.extend_from_slice(short_key);
        packed::pack(numbers, &mut bytes);
        bytes.extend_from_slice(value);
        Record(ThinArc::from_header_and_slice(long_key, &bytes))
    }

    /// Returns an equal record in a new allocation.
    pub(crate) fn copy(&self) -> Record {
        Record(ThinArc::from_header_and_slice(
            self.long_key().cloned(),
            &self.0.slice,
        ))
    }

    #[inline]
    fn long_key(&self) -> Option<&Key> {
        self.0.header.header.as_ref()
    }

    /// Returns the short key, and the numbers followed by the value.
    #[inline]
    fn parts(&self) -> (&[u8], &[u8]) {
        let bytes = &self.0.slice;
        bytes[1..].split_at(usize::from(bytes[0] & KEY_LENGTH_BITS))
    }

    #[inline(always)]
    fn number(&self, field: Field) -> u64 {
        packed::number(self.parts().1, field as usize)
    }

    /// Returns the key.
    #[inline]
    pub fn key(&self) -> &[u8] {
        self.long_key().map_or_else(|| self.parts().0, Key::as_bytes)
    }

    /// Returns a key that does not keep the value alive. A short key is copied, and a long one is shared.
    pub(crate) fn to_key(&self) -> Key {
        self.long_key()
            .map_or_else(|| Key::copy_from(self.key()), Key::clone)
    }

    /// Returns the value; empty in a tombstone.
    #[inline]
    pub fn value(&self) -> &[u8] {
        packed::rest(self.parts().1)
    }

    /// Returns a copy of the key. Keys are too short for sharing to pay off.
    pub fn key_bytes(&self) -> Bytes {
        Bytes::copy_from_slice(self.key())
    }

    /// Returns the value as [`Bytes`]. Small values are copied; large ones keep the record alive.
    pub fn value_bytes(&self) -> Bytes {
        struct Value(Record);
        impl AsRef<[u8]> for Value {
            fn as_ref(&self) -> &[u8] {
                self.0.value()
            }
        }
        // Sharing costs an allocation and two reference count updates. Below this size, copying is as fast.
        const SHARE_FROM_BYTES: usize = 1024;
        if self.value().len() < SHARE_FROM_BYTES {
            Bytes::copy_from_slice(self.value())
        } else {
            Bytes::from_owner(Value(self.clone()))
        }
    }

    /// Returns the revision of the put that created the key; 0 in a tombstone.
    #[inline]
    pub fn create_revision(&self) -> i64 {
        self.mod_revision().wrapping_sub(self.number(Field::Age) as i64)
    }

    /// Returns the revision that wrote this record.
    #[inline]
    pub fn mod_revision(&self) -> i64 {
        self.number(Field::ModRevision) as i64
    }

    /// Returns the sub-revision: the index of the record within its revision.
    pub fn sub(&self) -> u32 {
        self.number(Field::Sub) as u32
    }

    /// Returns the number of puts since the key was created, or 0 for a tombstone.
    #[inline]
    pub fn version(&self) -> i64 {
        self.number(Field::Version) as i64
    }

    /// Returns the lease that the key is attached to, or 0.
    #[inline]
    pub fn lease(&self) -> i64 {
        self.number(Field::Lease) as i64
    }

    /// Returns whether the record deletes its key.
    #[inline]
    pub fn is_tombstone(&self) -> bool {
        self.0.slice[0] & TOMBSTONE_BIT != 0
    }

    /// See [`RecordMeta::detached`].
    pub(crate) fn is_detached(&self) -> bool {
        self.0.slice[0] & DETACHED_BIT != 0
    }

    /// Returns whether the record is the first put of its key, ever or since it was deleted.
    pub fn is_creation(&self) -> bool {
        self.version() == 1
    }

    /// Returns the store-wide sequence number. Numbers start at 1 and are never reused.
    #[inline]
    pub fn seq(&self) -> u64 {
        self.number(Field::Seq) ^ self.number(Field::ModRevision)
    }

    /// Returns the sequence number of the key's previous record, which may be compacted, or 0.
    #[inline]
    pub fn prev_seq(&self) -> u64 {
        self.seq().wrapping_sub(self.number(Field::PrevDistance))
    }

    /// Returns the record's metadata.
    pub fn meta(&self) -> RecordMeta {
        RecordMeta {
            create_revision: self.create_revision(),
            mod_revision: self.mod_revision(),
            sub: self.sub(),
            version: self.version(),
            lease: self.lease(),
            tombstone: self.is_tombstone(),
            detached: self.is_detached(),
            seq: self.seq(),
            prev_seq: self.prev_seq(),
        }
    }

    #[inline]
    pub(crate) fn skip(&self) -> Skip {
        Skip {
            depth: self.number(Field::SkipDepth) as u32,
            seq: self.prev_seq().wrapping_sub(self.number(Field::SkipDistance)),
        }
    }
}

impl PartialEq for Record {
    /// Compares the key, value and metadata, not the address.
    fn eq(&self, other: &Record) -> bool {
        self.meta() == other.meta() && self.key() == other.key() && self.value() == other.value()
    }
}

impl Eq for Record {}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Record")
            .field("key", &self.to_key())
            .field("value", &format_args!("\"{}\"", self.value().escape_ascii()))
            .field("meta", &self.meta())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn number_of_any_length() -> impl Strategy<Value = u64> {
        (any::<u64>(), 0..=8u32).prop_map(|(number, bytes)| number.unbounded_shr(8 * bytes))
    }

    proptest! {
        #[test]
        fn a_record_returns_what_it_was_made_of(
            key in vec(any::<u8>(), 0..2 * SHORT_KEY_MAX_BYTES),
            value in vec(any::<u8>(), 0..12),
            numbers in vec(number_of_any_length(), packed::COUNT),
            (tombstone, detached) in any::<(bool, bool)>(),
        ) {
            let meta = RecordMeta {
                create_revision: numbers[0] as i64,
                mod_revision: numbers[1] as i64,
                sub: numbers[2] as u32 % MAX_RECORDS_PER_REVISION,
                version: numbers[3] as i64,
                lease: numbers[4] as i64,
                seq: numbers[5],
                prev_seq: numbers[6],
                tombstone,
                detached,
            };
            let skip = Skip { depth: numbers[7] as u32, seq: numbers[8] };
            let record = Record::new(&key, &value, &meta, skip, None);
            prop_assert_eq!((record.key(), record.value(), record.meta()), (&key[..], &value[..], meta));
            prop_assert_eq!((record.skip().depth, record.skip().seq), (skip.depth, skip.seq));

            let next = Record::new(&key, b"", &meta, skip, Some(&record));
            prop_assert_eq!(std::ptr::eq(record.key(), next.key()), key.len() > SHORT_KEY_MAX_BYTES);
        }
    }
}
