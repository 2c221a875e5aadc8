//! Sets many keys to a desired state in one revision. This call is a cfgstore extension.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::history_client::HistoryClient;
use cfgstore_proto::cfgstore::v1::keys_client::KeysClient;
use cfgstore_proto::etcdserverpb::RangeRequest;

use crate::client::Client;
use crate::data::comment::Comment;
use crate::data::key_difference::KeyDifference;
use crate::data::keyspace::Keyspace;
use crate::data::kv::revision;
use crate::error::Result;
use crate::transport::call::{Call, send};

/// The desired state for [`Client::apply`]. The default changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Apply {
    /// Distinct keys and their values. Values are sealed according to
    /// [`Options::keyring`](crate::Options::keyring).
    pub entries: Vec<(Vec<u8>, Bytes)>,
    /// If set, keys with this prefix that are not in `entries` are deleted. All entries must have the prefix.
    pub prune: Option<Vec<u8>>,
    /// If true, the call only reports what it would change, or why it would fail.
    pub dry_run: bool,
    /// The call fails if a key that it would change was modified after this revision. 0 disables the check.
    pub if_unchanged_since: i64,
    /// Reason for the change. See [`PutOptions::comment`](crate::PutOptions::comment).
    pub comment: String,
}

/// Result of [`Client::apply`] or [`Client::rollback`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The new revision, or the current one if nothing changed.
    pub revision: i64,
    /// The changes, in key order.
    pub changes: Vec<KeyDifference>,
    /// Number of changes omitted from `changes`, which is limited to about 64 MiB.
    pub unlisted: u64,
}

impl Client {
    /// Writes the desired state atomically, in one revision. Fails with
    /// [`Unsupported`](crate::ErrorKind::Unsupported) against etcd.
    pub async fn apply(&self, apply: &Apply) -> Result<Applied> {
        self.apply_files(apply, Vec::new()).await
    }

    /// Like [`Client::apply`], and stores the records of the files that the values come from in the same revision.
    /// Their keys are absolute, so the client's prefix does not apply.
    pub async fn apply_files(&self, apply: &Apply, files: Vec<pb::AppliedFile>) -> Result<Applied> {
        let keyspace = self.keyspace();
        let mut request = pb::ApplyRequest {
            entries: self.sealed(&apply.entries).await?,
            dry_run: apply.dry_run,
            if_unchanged_since: apply.if_unchanged_since,
            files,
            ..Default::default()
        };
        if let Some(prefix) = &apply.prune {
            let span = keyspace.below(prefix)?;
            (request.key, request.range_end) = (span.key, span.range_end);
        }
        let comment = Comment::new(&apply.comment)?;
        let call = Call::new("apply", b"", !apply.dry_run);
        let response = send!(self, call, HistoryClient, apply, request, comment).await?;
        self.record_cluster_id(response.header.as_ref());
        Ok(applied(keyspace, response))
    }

    /// Returns the records of files for the keys with an absolute prefix. Fails with
    /// [`Unsupported`](crate::ErrorKind::Unsupported) against etcd and version 0.6.0, which store none.
    pub async fn applied_files(&self, prefix: &[u8]) -> Result<Vec<pb::AppliedFile>> {
        let request = pb::ListAppliedFilesRequest {
            prefix: Bytes::copy_from_slice(prefix),
        };
        let call = Call::read("listing the applied files", prefix);
        Ok(send!(self, call, KeysClient, applied_files, request).await?.files)
    }

    /// Seals the entries. An unchanged value keeps its stored envelope, because sealing it again would
    /// produce different bytes and count as a change.
    async fn sealed(&self, entries: &[(Vec<u8>, Bytes)]) -> Result<Vec<pb::Entry>> {
        let keyspace = self.keyspace();
        let mut stored = Vec::new();
        let mut sealed = BTreeMap::new();
        for (key, plain) in entries {
            let key = keyspace.key(key)?;
            let value = keyspace.seal(&key, plain.clone())?;
            if value != *plain {
                sealed.insert(key.clone(), (stored.len(), plain));
            }
            stored.push(pb::Entry { key, value });
        }
        let (Some((first, _)), Some((last, _))) = (sealed.first_key_value(), sealed.last_key_value()) else {
            return Ok(stored);
        };
        let present = RangeRequest {
            key: first.clone(),
            range_end: [last, &b"\0"[..]].concat().into(),
            ..RangeRequest::default()
        };
        for kv in self.range_as_is(present).await?.kvs {
            if let Some(&(at, plain)) = sealed.get(&kv.key)
                && keyspace.open(&kv.key, kv.value.clone()) == (plain.clone(), None)
            {
                stored[at].value = kv.value;
            }
        }
        Ok(stored)
    }
}

pub(crate) fn applied(keyspace: &Keyspace, response: pb::ApplyResponse) -> Applied {
    let changes = response.changes.into_iter().map(|change| {
        let after = (change.kind() == pb::change::Kind::Put).then(|| change.value.clone());
        let before = change.has_previous_value.then_some(change.previous_value);
        KeyDifference::opened(keyspace, change.key, before, after)
    });
    Applied {
        changes: changes.collect(),
        unlisted: response.unlisted,
        revision: revision(response.header),
    }
}
