//! The hash of `HashKV`, used to compare members. The same history gives the same hash in cfgstore and in
//! etcd.

use cfgstore_proto::mvccpb::KeyValue;
use cfgstore_store::{CommandError, Range, Record, State};
use prost::Message;

use crate::convert;

/// The name of etcd's bucket of records, which is the first input of the hash.
const BUCKET: &[u8] = b"key";

/// A hash and the revisions that it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KvHash {
    pub hash: u32,
    /// The revision up to which records are covered.
    pub revision: i64,
    pub compact_revision: i64,
}

/// Computes the CRC-32C of all records that etcd would store, up to `revision` (0 means the current one).
/// Records at or below the compact revision count only if a compaction at `revision` would keep them, so
/// members with an unfinished compaction get the same hash.
///
/// If `is_cancelled` returns true, the scan stops and the result is meaningless.
///
/// # Errors
/// [`CommandError::Compacted`] and [`CommandError::FutureRevision`].
pub(crate) fn hash_kv(
    state: &State,
    revision: i64,
    is_cancelled: impl Fn() -> bool,
) -> Result<KvHash, CommandError> {
    let any_kept = any_live_at(state, revision)?;
    let revision = if revision <= 0 { state.revision() } else { revision };
    hash(state, revision, any_kept, is_cancelled)
}

/// Computes the hash of a compaction of `state` to `revision`. Unlike [`hash_kv`], it counts a tombstone at
/// exactly `revision` as kept, as etcd does.
///
/// # Errors
/// The same as for [`hash_kv`].
pub(crate) fn hash_of_compaction(
    state: &State,
    revision: i64,
    is_cancelled: impl Fn() -> bool,
) -> Result<KvHash, CommandError> {
    let mut made_then = state
        .changes(revision)?
        .take_while(|record| record.mod_revision() == revision);
    let any_kept = any_live_at(state, revision)? || made_then.any(|record| record.is_tombstone());
    hash(state, revision, any_kept, is_cancelled)
}

/// Fails if the revision cannot be read.
fn any_live_at(state: &State, revision: i64) -> Result<bool, CommandError> {
    let live = state.range(&Range {
        key: "\0".into(),
        range_end: "\0".into(),
        revision,
        count_only: true,
        ..Range::default()
    })?;
    Ok(live.count > 0)
}

/// `any_kept` is whether a compaction at `revision` would keep any record. If not, etcd hashes all old
/// records.
fn hash(
    state: &State,
    revision: i64,
    any_kept: bool,
    is_cancelled: impl Fn() -> bool,
) -> Result<KvHash, CommandError> {
    let compact_revision = state.compact_revision();
    let mut hash = crc32c::crc32c(BUCKET);
    let mut encoded = Vec::new();
    let records = state.records_in_seq_order();
    for record in records.take_while(|record| record.mod_revision() <= revision) {
        if is_cancelled() {
            break;
        }
        if record.mod_revision() <= compact_revision {
            // Later versions of etcd keep such a tombstone and earlier ones do not, so none of them counts
            // it.
            let tombstone_at_compaction = record.is_tombstone();
            if tombstone_at_compaction || (any_kept && !is_live_at(state, &record, revision)?) {
                continue;
            }
        }
        encoded.clear();
        put_revision(&record, &mut encoded);
        put_key_value(&record, &mut encoded);
        hash = crc32c::crc32c_append(hash, &encoded);
    }
    Ok(KvHash {
        hash,
        revision,
        compact_revision,
    })
}

fn is_live_at(state: &State, record: &Record, revision: i64) -> Result<bool, CommandError> {
    let live = state.get_at(record.key(), revision)?;
    Ok(live.is_some_and(|live| live.seq() == record.seq()))
}

fn put_revision(record: &Record, out: &mut Vec<u8>) {
    out.extend_from_slice(&record.mod_revision().to_be_bytes());
    out.push(b'_');
    out.extend_from_slice(&i64::from(record.sub()).to_be_bytes());
    if record.is_tombstone() {
        out.push(b't');
    }
}

fn put_key_value(record: &Record, out: &mut Vec<u8>) {
    let value = if record.is_tombstone() {
        KeyValue {
            key: record.key_bytes(),
            ..Default::default()
        }
    } else {
        convert::key_value(record)
    };
    out.reserve(value.encoded_len());
    value.encode_raw(out);
}
