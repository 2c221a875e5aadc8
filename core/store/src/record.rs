//! One version of one key.
//!
//! Each put or tombstone is allocated once, together with its value. The live map, the watch history, the
//! change log and the writers of snapshots and checkpoints all share it. A record refers to its predecessor
//! by sequence number, so there are no pointer chains, and an old revision costs its value plus about 100
//! bytes.

use std::fmt;

use bytes::Bytes;
use triomphe::ThinArc;

use crate::key::Key;

/// Marks a tombstone in [`Header::sub_and_flags`].
const TOMBSTONE_BIT: u32 = 1 << 31;
/// Stores [`RecordMeta::detached`]. The remaining bits are the sub-revision.
const DETACHED_BIT: u32 = 1 << 30;

/// Maximum number of records in one revision. A sub-revision has 30 bits.
pub const MAX_RECORDS_PER_REVISION: u32 = DETACHED_BIT;

/// One version of one key: a put or a tombstone. It is immutable, reference-counted and one pointer wide.
///
/// The key and value are never slices of a network buffer, so a record keeps no other memory alive.
#[derive(Clone)]
pub struct Record(ThinArc<Header, u8>);

/// 72 bytes without padding. With the reference count and the length, this is the overhead per record.
#[derive(Clone)]
struct Header {
    key: Key,
    create_revision: i64,
    mod_revision: i64,
    version: i64,
    lease: i64,
    seq: u64,
    prev_seq: u64,
    skip_seq: u64,
    depth: u32,
    sub_and_flags: u32,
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
    pub(crate) fn new(key: Key, value: &[u8], meta: &RecordMeta, skip: Skip) -> Record {
        assert!(
            meta.sub < MAX_RECORDS_PER_REVISION,
            "a revision holds at most 2^30 records"
        );
        let header = Header {
            key,
            create_revision: meta.create_revision,
            mod_revision: meta.mod_revision,
            version: meta.version,
            lease: meta.lease,
            seq: meta.seq,
            prev_seq: meta.prev_seq,
            skip_seq: skip.seq,
            depth: skip.depth,
            sub_and_flags: meta.sub
                | if meta.tombstone { TOMBSTONE_BIT } else { 0 }
                | if meta.detached { DETACHED_BIT } else { 0 },
        };
        Record(ThinArc::from_header_and_slice(header, value))
    }

    #[inline]
    fn header(&self) -> &Header {
        &self.0.header.header
    }

    /// Returns the key.
    #[inline]
    pub fn key(&self) -> &[u8] {
        self.header().key.as_bytes()
    }

    /// Returns the key as the shared allocation that all records of the key point to.
    pub fn shared_key(&self) -> &Key {
        &self.header().key
    }

    /// Returns the value; empty in a tombstone.
    #[inline]
    pub fn value(&self) -> &[u8] {
        &self.0.slice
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
        self.header().create_revision
    }

    /// Returns the revision that wrote this record.
    #[inline]
    pub fn mod_revision(&self) -> i64 {
        self.header().mod_revision
    }

    /// Returns the sub-revision: the index of the record within its revision.
    pub fn sub(&self) -> u32 {
        self.header().sub_and_flags & !(TOMBSTONE_BIT | DETACHED_BIT)
    }

    /// Returns the number of puts since the key was created, or 0 for a tombstone.
    #[inline]
    pub fn version(&self) -> i64 {
        self.header().version
    }

    /// Returns the lease that the key is attached to, or 0.
    #[inline]
    pub fn lease(&self) -> i64 {
        self.header().lease
    }

    /// Returns whether the record deletes its key.
    #[inline]
    pub fn is_tombstone(&self) -> bool {
        self.header().sub_and_flags & TOMBSTONE_BIT != 0
    }

    /// See [`RecordMeta::detached`].
    pub(crate) fn is_detached(&self) -> bool {
        self.header().sub_and_flags & DETACHED_BIT != 0
    }

    /// Returns whether the record is the first put of its key, ever or since it was deleted.
    pub fn is_creation(&self) -> bool {
        self.version() == 1
    }

    /// Returns the store-wide sequence number. Numbers start at 1 and are never reused.
    #[inline]
    pub fn seq(&self) -> u64 {
        self.header().seq
    }

    /// Returns the sequence number of the key's previous record, which may be compacted, or 0.
    #[inline]
    pub fn prev_seq(&self) -> u64 {
        self.header().prev_seq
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
            depth: self.header().depth,
            seq: self.header().skip_seq,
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
            .field("key", self.shared_key())
            .field("value", &format_args!("\"{}\"", self.value().escape_ascii()))
            .field("meta", &self.meta())
            .finish()
    }
}
