//! Keys, values and the requests on them.

use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::{etcdserverpb as pb, mvccpb};

use crate::data::keyspace::{Keyspace, Span};
use crate::error::{Error, Result};

/// A key with its value and revisions. Revisions count every change of the whole store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyValue {
    /// The key, without the client's prefix.
    pub key: Bytes,
    /// The value, decrypted if sealed.
    pub value: Bytes,
    /// Set if a sealed value could not be decrypted. `value` then holds the stored bytes.
    pub unopened: Option<Box<Error>>,
    /// Revision in which the key was created.
    pub create_revision: i64,
    /// Revision of its last change.
    pub mod_revision: i64,
    /// Number of changes since it was created; 1 for a new key.
    pub version: i64,
    /// Id of the attached lease, or 0 for none.
    pub lease: i64,
}

impl KeyValue {
    pub(crate) fn from_wire(kv: mvccpb::KeyValue, keyspace: &Keyspace) -> KeyValue {
        let (value, unopened) = keyspace.open(&kv.key, kv.value);
        KeyValue {
            value,
            unopened,
            ..KeyValue::without_value(
                mvccpb::KeyValue {
                    value: Bytes::new(),
                    ..kv
                },
                keyspace,
            )
        }
    }

    /// Converts an entry of a keys-only response.
    pub(crate) fn without_value(kv: mvccpb::KeyValue, keyspace: &Keyspace) -> KeyValue {
        KeyValue {
            key: keyspace.strip(kv.key),
            value: Bytes::new(),
            unopened: None,
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            lease: kv.lease,
        }
    }
}

/// Options for a put. The default writes unconditionally.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PutOptions {
    /// Writes only if the key was last changed at this revision. 0 requires that the key does not exist.
    pub if_revision: Option<i64>,
    /// Id of the lease to attach the key to, or 0 for none.
    pub lease: i64,
    /// The time after which the store deletes the key, in place of `lease`. See
    /// [`checked_ttl`](crate::checked_ttl).
    pub ttl: Option<Duration>,
    /// Optional reason for the change, recorded in the history: one line of UTF-8 of at most
    /// [`MAX_COMMENT_BYTES`](crate::MAX_COMMENT_BYTES). etcd ignores it.
    pub comment: String,
}

/// Options for a delete. The default deletes unconditionally.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeleteOptions {
    /// Deletes only if the key was last changed at this revision. 0 requires that the key does not exist.
    pub if_revision: Option<i64>,
    /// Reason for the change. See [`PutOptions::comment`].
    pub comment: String,
}

/// Result of a delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deleted {
    /// Revision of the store after the delete.
    pub revision: i64,
    /// Whether the key existed.
    pub deleted: bool,
}

/// Selects the keys to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Range {
    pub(crate) start: Vec<u8>,
    pub(crate) after: Option<Vec<u8>>,
    pub(crate) single: bool,
    pub(crate) limit: i64,
    pub(crate) revision: i64,
    pub(crate) keys_only: bool,
}

impl Range {
    fn new(start: &[u8], single: bool) -> Range {
        Range {
            start: start.to_vec(),
            after: None,
            single,
            limit: 0,
            revision: 0,
            keys_only: false,
        }
    }

    /// Selects one key.
    pub fn key(key: impl AsRef<[u8]>) -> Range {
        Range::new(key.as_ref(), true)
    }

    /// Selects all keys that start with `prefix`, in ascending order. An empty prefix selects all keys under
    /// the client's prefix.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Range {
        Range::new(prefix.as_ref(), false)
    }

    /// Limits the number of keys returned. 0 means no limit.
    pub fn limit(mut self, keys: u32) -> Range {
        self.limit = i64::from(keys);
        self
    }

    /// Selects only keys that sort after `key`, for pagination. Has no effect on a single-key range.
    pub fn after(mut self, key: impl AsRef<[u8]>) -> Range {
        self.after = Some(key.as_ref().to_vec());
        self
    }

    /// Reads at a past revision. 0 means the current revision.
    pub fn revision(mut self, revision: i64) -> Range {
        self.revision = revision;
        self
    }

    /// Omits the values.
    pub fn keys_only(mut self) -> Range {
        self.keys_only = true;
        self
    }

    pub(crate) fn span(&self, keyspace: &Keyspace) -> Result<Span> {
        if self.single {
            let key = keyspace.key(&self.start)?;
            return Ok(Span {
                key,
                range_end: Bytes::new(),
                hides_reserved: false,
            });
        }
        let mut span = keyspace.below(&self.start)?;
        if let Some(after) = &self.after {
            // Appending a zero byte gives the next possible key.
            let next = keyspace.key(&[after, &b"\0"[..]].concat())?;
            span.key = span.key.max(next);
        }
        Ok(span)
    }

    pub(crate) fn to_wire(&self, span: &Span) -> pb::RangeRequest {
        pb::RangeRequest {
            key: span.key.clone(),
            range_end: span.range_end.clone(),
            limit: self.limit,
            revision: self.revision,
            keys_only: self.keys_only,
            ..pb::RangeRequest::default()
        }
    }
}

/// Result of reading a [`Range`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeResult {
    /// The keys, in ascending order.
    pub kvs: Vec<KeyValue>,
    /// Number of keys in the range, ignoring the limit. Includes reserved keys that sort after the last of
    /// `kvs`.
    pub count: i64,
    /// Whether the limit truncated the result.
    pub more: bool,
    /// Revision of the store when it was read.
    pub revision: i64,
    /// Cluster id that `revision` refers to. See
    /// [`WatchOptions::of_cluster`](crate::WatchOptions::of_cluster).
    pub cluster_id: u64,
}

pub(crate) fn revision(header: Option<pb::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}
