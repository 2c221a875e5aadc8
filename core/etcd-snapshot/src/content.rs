//! The contents of etcd's buckets. Integers are 8 bytes, big-endian.
//!
//! - `key` maps a revision key to a `mvccpb.KeyValue`.
//! - `lease` maps an id to a `leasepb.Lease`.
//! - `meta` has the integers `consistent_index`, `term` and our own `cfgstore_cluster_id`, the JSON
//!   `confState`, the text `storageVersion`, and the revision keys `scheduledCompactRev` and
//!   `finishedCompactRev`.
//! - `members` maps a hexadecimal id to JSON.

use cfgstore_store::codec::LeaseView;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};

pub(crate) const BUCKET_KEY: &[u8] = b"key";
pub(crate) const BUCKET_LEASE: &[u8] = b"lease";
pub(crate) const BUCKET_MEMBERS: &[u8] = b"members";
pub(crate) const BUCKET_META: &[u8] = b"meta";
/// A cfgstore bucket, which etcd ignores. It has the numbered rule items and [`RULES_REVISION`].
pub(crate) const BUCKET_RULES: &[u8] = b"cfgstore_rules";
/// A cfgstore bucket with the change log, keyed by revision and sub-revision.
pub(crate) const BUCKET_CHANGES: &[u8] = b"cfgstore_changes";
/// A cfgstore bucket with the numbered nodes of the ZooKeeper tree. It exists only if the store has a tree.
pub(crate) const BUCKET_NODES: &[u8] = b"cfgstore_nodes";
/// Key for the revision at which the cfgstore buckets were saved. If etcd restores the file, it keeps these
/// buckets without updating them, and this revision shows that they are stale.
pub(crate) const RULES_REVISION: &[u8] = b"revision";

/// Buckets that etcd's tools require but cfgstore leaves empty.
pub(crate) const EMPTY_BUCKETS: [&[u8]; 3] = [b"alarm", b"cluster", b"members_removed"];

/// The keys and values of a small bucket.
pub(crate) type Entries = Vec<(Vec<u8>, Vec<u8>)>;

pub(crate) const META_CONSISTENT_INDEX: &[u8] = b"consistent_index";
pub(crate) const META_TERM: &[u8] = b"term";
/// cfgstore's key for [`SnapshotSource::cluster_id`].
pub(crate) const META_CLUSTER_ID: &[u8] = b"cfgstore_cluster_id";
/// cfgstore's key for [`Loaded::asks_for_jump`](crate::Loaded::asks_for_jump). Its value is its version, 1.
pub(crate) const META_JUMP: &[u8] = b"cfgstore_jump";
pub(crate) const META_CONF_STATE: &[u8] = b"confState";
pub(crate) const META_STORAGE_VERSION: &[u8] = b"storageVersion";
pub(crate) const META_SCHEDULED_COMPACTION: &[u8] = b"scheduledCompactRev";
pub(crate) const META_FINISHED_COMPACTION: &[u8] = b"finishedCompactRev";

/// The etcd storage version of the files written.
pub const STORAGE_VERSION: &str = "3.6.0";

/// A member of the source cluster. This is only informational, because a restore creates a new membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberEntry {
    /// Its id.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Its URLs for other members.
    pub peer_urls: Vec<String>,
    /// Its URLs for clients.
    pub client_urls: Vec<String>,
    /// Whether it is a learner.
    pub is_learner: bool,
}

/// Metadata about the cluster from which a snapshot is taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotSource {
    /// The cluster id, which a restored store records as its ancestor. 0 omits it.
    pub cluster_id: u64,
    /// Index of the last log entry applied.
    pub applied_index: u64,
    /// Its term.
    pub term: u64,
    /// The members at that entry.
    pub members: Vec<MemberEntry>,
}

/// A revision and sub-revision, ordered like the keys of the bucket `key`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Revision {
    pub main: i64,
    pub sub: u32,
}

/// Length of a put's revision key. A tombstone's key has an extra `t`.
const REVISION_KEY_BYTES: usize = 17;
const TOMBSTONE_MARK: u8 = b't';

/// Encodes the revision, `_`, the sub-revision and, for a tombstone, `t`.
pub(crate) fn encode_revision_key(revision: Revision, tombstone: bool, out: &mut Vec<u8>) {
    out.extend_from_slice(&revision.main.to_be_bytes());
    out.push(b'_');
    out.extend_from_slice(&u64::from(revision.sub).to_be_bytes());
    if tombstone {
        out.push(TOMBSTONE_MARK);
    }
}

/// Returns the revision, and whether it is a tombstone's.
pub(crate) fn decode_revision_key(key: &[u8]) -> Option<(Revision, bool)> {
    let (revision, mark) = key.split_first_chunk::<REVISION_KEY_BYTES>()?;
    let tombstone = match mark {
        [] => false,
        [TOMBSTONE_MARK] => true,
        _ => return None,
    };
    let main = i64::from_be_bytes(*revision.first_chunk()?);
    let sub = u64::from_be_bytes(*revision.last_chunk()?);
    let sub = u32::try_from(sub).ok()?;
    (main > 0 && revision[8] == b'_').then_some((Revision { main, sub }, tombstone))
}

/// A `mvccpb.KeyValue`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyValue<'a> {
    pub key: &'a [u8],
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub value: &'a [u8],
    pub lease: i64,
}

impl<'a> KeyValue<'a> {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_bytes(1, self.key, out);
        put_number(2, self.create_revision, out);
        put_number(3, self.mod_revision, out);
        put_number(4, self.version, out);
        put_bytes(5, self.value, out);
        put_number(6, self.lease, out);
    }

    pub(crate) fn decode(bytes: &'a [u8]) -> Option<KeyValue<'a>> {
        let mut kv = KeyValue::default();
        each_field(bytes, |field| match field {
            Field::Bytes(1, key) => kv.key = key,
            Field::Number(2, number) => kv.create_revision = number,
            Field::Number(3, number) => kv.mod_revision = number,
            Field::Number(4, number) => kv.version = number,
            Field::Bytes(5, value) => kv.value = value,
            Field::Number(6, number) => kv.lease = number,
            _ => {}
        })?;
        Some(kv)
    }
}

/// Encodes a `leasepb.Lease` with the id and the granted time to live. The remaining time is omitted.
pub(crate) fn encode_lease(lease: LeaseView, out: &mut Vec<u8>) {
    put_number(1, lease.id, out);
    put_number(2, lease.ttl_secs, out);
}

pub(crate) fn decode_lease(bytes: &[u8]) -> Option<LeaseView> {
    let mut lease = LeaseView { id: 0, ttl_secs: 0 };
    each_field(bytes, |field| match field {
        Field::Number(1, number) => lease.id = number,
        Field::Number(2, number) => lease.ttl_secs = number,
        _ => {}
    })?;
    Some(lease)
}

pub(crate) fn put_number(tag: u32, number: i64, out: &mut Vec<u8>) {
    if number != 0 {
        encode_key(tag, WireType::Varint, out);
        encode_varint(number as u64, out);
    }
}

pub(crate) fn put_bytes(tag: u32, bytes: &[u8], out: &mut Vec<u8>) {
    if !bytes.is_empty() {
        encode_key(tag, WireType::LengthDelimited, out);
        encode_varint(bytes.len() as u64, out);
        out.extend_from_slice(bytes);
    }
}

pub(crate) enum Field<'a> {
    Number(u32, i64),
    Bytes(u32, &'a [u8]),
}

/// Calls `take` for each field. Returns `None` for malformed input or a wire type that etcd does not use
/// here.
pub(crate) fn each_field<'a>(mut bytes: &'a [u8], mut take: impl FnMut(Field<'a>)) -> Option<()> {
    while !bytes.is_empty() {
        match decode_key(&mut bytes).ok()? {
            (tag, WireType::Varint) => take(Field::Number(tag, decode_varint(&mut bytes).ok()? as i64)),
            (tag, WireType::LengthDelimited) => {
                let len = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
                let (field, rest) = bytes.split_at_checked(len)?;
                bytes = rest;
                take(Field::Bytes(tag, field));
            }
            _ => return None,
        }
    }
    Some(())
}
