//! Change history, reads of old revisions, and rollback. These calls are cfgstore extensions and fail with
//! [`ErrorKind::Unsupported`] against etcd.

use bytes::Bytes;
use cfgstore_paths::prefix::Subtree;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::history_client::HistoryClient;
use tonic::Response;

use crate::calls::apply::{Applied, applied};
use crate::calls::conflicts::none_if_changed;
use crate::calls::watch::ChangeKind;
use crate::client::Client;
use crate::data::comment::Comment;
use crate::data::key_difference::KeyDifference;
use crate::data::keyspace::{Keyspace, Span, printable};
use crate::data::kv::Range;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::call::{Call, on, send};
use crate::transport::connection::Connection;

/// Selects changes from the history. Bounds are inclusive, and 0 means unbounded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryQuery {
    /// The keys to select. The range's limit and revision are ignored.
    pub range: Range,
    /// First revision.
    pub from_revision: i64,
    /// Last revision.
    pub to_revision: i64,
    /// Earliest time, in milliseconds since the Unix epoch.
    pub from_time_unix_ms: i64,
    /// Latest time, in milliseconds since the Unix epoch.
    pub to_time_unix_ms: i64,
    /// A user name, or the client name of an unauthenticated client. Empty matches all authors.
    pub author: String,
    /// Whether to return the newest change first.
    pub newest_first: bool,
    /// Maximum number of changes, or 0 for no limit.
    pub limit: u64,
}

impl HistoryQuery {
    /// Selects all changes in `range`, oldest first.
    pub fn of(range: Range) -> HistoryQuery {
        HistoryQuery {
            range,
            from_revision: 0,
            to_revision: 0,
            from_time_unix_ms: 0,
            to_time_unix_ms: 0,
            author: String::new(),
            newest_first: false,
            limit: 0,
        }
    }

    /// Returns whether a change is within the bounds, and has the author.
    pub(crate) fn selects(&self, change: &HistoryChange) -> bool {
        let is_within = |value, from, to| value >= from && (to == 0 || value <= to);
        is_within(change.revision, self.from_revision, self.to_revision)
            && is_within(change.time_unix_ms, self.from_time_unix_ms, self.to_time_unix_ms)
            && (self.author.is_empty() || self.author == change.author.name())
    }

    pub(crate) fn to_wire(&self, span: &Span) -> pb::ChangesRequest {
        pb::ChangesRequest {
            key: span.key.clone(),
            range_end: span.range_end.clone(),
            from_revision: self.from_revision,
            to_revision: self.to_revision,
            from_time_unix_ms: self.from_time_unix_ms,
            to_time_unix_ms: self.to_time_unix_ms,
            author: self.author.clone(),
            descending: self.newest_first,
            limit: self.limit,
            follow: false,
            keys_only: false,
        }
    }
}

/// One change of one key in the history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryChange {
    /// Whether the key was put or deleted.
    pub kind: ChangeKind,
    /// The key, without the client's prefix.
    pub key: Bytes,
    /// Revision of the change.
    pub revision: i64,
    /// Time of the change, in milliseconds since the Unix epoch.
    pub time_unix_ms: i64,
    /// Author of the change.
    pub author: Author,
    /// The author's reason for the change. May be empty.
    pub comment: String,
    /// The new value, decrypted if sealed. Empty for a delete.
    pub value: Bytes,
    /// Set if a sealed value could not be decrypted. `value` then holds the stored bytes.
    pub unopened: Option<Box<Error>>,
    /// Number of writes since the key was created, or 0 for a delete.
    pub version: i64,
    /// Revision of the key's previous change, or 0 if it has none.
    pub previous_revision: i64,
    /// The previous value, or `None` if it did not exist, was pruned or could not be decrypted.
    pub previous_value: Option<Bytes>,
}

/// The author of a change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Author {
    /// The authenticated user; empty if the caller had not authenticated.
    pub user: String,
    /// The client's self-reported, unverified name. May be empty.
    pub client: String,
    /// The caller's network address, or for example `unix:uid=33` for a process on the member's host.
    pub address: String,
}

impl Author {
    pub(crate) fn from_wire(author: Option<pb::Author>) -> Author {
        let pb::Author {
            user,
            client,
            address,
        } = author.unwrap_or_default();
        Author {
            user,
            client,
            address,
        }
    }

    /// Returns the user name if there is one, otherwise the unverified client name, which may be empty.
    pub fn name(&self) -> &str {
        if self.user.is_empty() {
            &self.client
        } else {
            &self.user
        }
    }
}

/// A key as it was at a revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyAt {
    /// The key, without the client's prefix.
    pub key: Bytes,
    /// The value, decrypted if sealed.
    pub value: Bytes,
    /// Set if a sealed value could not be decrypted. `value` then holds the stored bytes.
    pub unopened: Option<Box<Error>>,
    /// Revision that wrote this value.
    pub mod_revision: i64,
    /// Number of writes since the key was created.
    pub version: i64,
}

/// A rule that limits the history of the keys with a prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Retention {
    /// Key prefix, relative to the client's prefix. The rule with the longest matching prefix applies.
    pub prefix: Bytes,
    /// Maximum number of changes kept per key. 0 disables history.
    pub count: u32,
    /// Maximum age of a change in seconds, or 0 for no limit.
    pub max_age_secs: u64,
    /// Only in a listing: whether the rule covers just the [`Subtree`] of its prefix.
    pub is_subtree: bool,
}

pub(crate) fn change_from_wire(keyspace: &Keyspace, change: pb::Change) -> HistoryChange {
    let open = |value: &Bytes| keyspace.open(&change.key, value.clone());
    let (value, unopened) = match change.kind() {
        pb::change::Kind::Put => open(&change.value),
        pb::change::Kind::Delete => (Bytes::new(), None),
    };
    let previous_value = match change.has_previous_value.then(|| open(&change.previous_value)) {
        Some((value, None)) => Some(value),
        _ => None,
    };
    HistoryChange {
        kind: match change.kind() {
            pb::change::Kind::Put => ChangeKind::Put,
            pb::change::Kind::Delete => ChangeKind::Delete,
        },
        key: keyspace.strip(change.key),
        revision: change.revision,
        time_unix_ms: change.time_unix_ms,
        author: Author::from_wire(change.author),
        comment: change.comment,
        value,
        unopened,
        version: change.version,
        previous_revision: change.previous_revision,
        previous_value,
    }
}

impl Client {
    /// Returns all retained changes that match `query`. To page through a long history, set a limit and
    /// continue from the last revision.
    pub async fn history(&self, query: &HistoryQuery) -> Result<Vec<HistoryChange>> {
        let span = query.range.span(self.keyspace())?;
        let changes = self.changes(query.to_wire(&span), &query.range.start).await?;
        let wanted = changes.into_iter().filter(|change| span.wants(&change.key));
        Ok(wanted
            .map(|change| change_from_wire(self.keyspace(), change))
            .collect())
    }

    /// Returns the time at which `revision` changed `key`, or `None` if the history has no such change. No
    /// value is transferred.
    pub async fn change_time_unix_ms(&self, key: &[u8], revision: i64) -> Result<Option<i64>> {
        let request = pb::ChangesRequest {
            key: self.keyspace().key(key)?,
            from_revision: revision,
            to_revision: revision,
            limit: 1,
            keys_only: true,
            ..Default::default()
        };
        Ok(self
            .changes(request, key)
            .await?
            .first()
            .map(|change| change.time_unix_ms))
    }

    async fn changes(&self, request: pb::ChangesRequest, about: &[u8]) -> Result<Vec<pb::Change>> {
        let attempt = |connection: Connection| {
            let request = request.clone();
            async move {
                let response = on!(HistoryClient, connection).changes(request).await?;
                let mut batches = response.into_inner();
                let mut changes = Vec::new();
                while let Some(batch) = batches.message().await? {
                    changes.extend(batch.changes);
                }
                Ok(Response::new(changes))
            }
        };
        self.call(Call::read("history", about), attempt).await
    }

    /// Returns the keys of a range at a past revision, in key order and without leased keys. Fails with
    /// [`ErrorKind::Compacted`] if the history does not reach back that far.
    pub async fn keys_at(&self, range: &Range, revision: i64) -> Result<Vec<KeyAt>> {
        let span = range.span(self.keyspace())?;
        let request = pb::AtRequest {
            key: span.key.clone(),
            range_end: span.range_end.clone(),
            revision,
        };
        let call = Call::read("read of an old revision", &range.start);
        let response = send!(self, call, HistoryClient, at, request).await?;
        let wanted = response.keys.into_iter().filter(|key| span.wants(&key.key));
        Ok(wanted
            .map(|key| {
                let (value, unopened) = self.keyspace().open(&key.key, key.value);
                KeyAt {
                    key: self.keyspace().strip(key.key),
                    value,
                    unopened,
                    mod_revision: key.mod_revision,
                    version: key.version,
                }
            })
            .collect())
    }

    /// Restores a range to its state at `revision`, in one new revision. Keys created since then are deleted.
    /// A prefix that ends in a letter or digit means a [`Subtree`].
    ///
    /// With `dry_run`, only reports the changes or the error. Can fail like [`Client::keys_at`] and
    /// [`Client::put`], and with [`ErrorKind::Sealed`] if plaintext would replace an encrypted value.
    pub async fn rollback(
        &self,
        range: &Range,
        revision: i64,
        dry_run: bool,
        comment: &str,
    ) -> Result<Applied> {
        let attempt = || async move {
            let as_stored = self.as_stored();
            let mut preview = as_stored
                .rollback_if_unchanged(range, revision, 0, true, comment)
                .await?;
            if let Some(change) = preview.changes.iter().find(|change| change.removes_encryption()) {
                let message = cause!(
                    "the rollback would replace the encrypted value of {} with plaintext",
                    printable(&change.key)
                )
                .hint("choose a later revision, or delete that key first");
                return Err(Error::new(ErrorKind::Sealed, message));
            }
            if !dry_run {
                return self
                    .rollback_if_unchanged(range, revision, preview.revision, false, comment)
                    .await;
            }
            for change in &mut preview.changes {
                let key = self.keyspace().joined(&change.key)?;
                *change =
                    KeyDifference::opened(self.keyspace(), key, change.before.take(), change.after.take());
            }
            Ok(preview)
        };
        self.retry_while_contended("rollback", &range.start, || async {
            none_if_changed(attempt().await)
        })
        .await
    }

    /// Sends a rollback, whatever it restores. It fails if it would undo a write after the revision `since`, unless that
    /// is 0.
    pub async fn rollback_if_unchanged(
        &self,
        range: &Range,
        revision: i64,
        since: i64,
        dry_run: bool,
        comment: &str,
    ) -> Result<Applied> {
        let request = self.rollback_request(range, revision).await?;
        let fence = if dry_run {
            Vec::new()
        } else {
            self.confirmed_fence().await?
        };
        let request = pb::RollbackRequest {
            dry_run,
            if_unchanged_since: since,
            fence,
            ..request
        };
        let comment = Comment::new(comment)?;
        let call = Call::new("rollback", &range.start, !dry_run);
        let response = send!(self, call, HistoryClient, rollback, request, comment).await?;
        self.record_cluster_id(response.header.as_ref());
        Ok(applied(self.keyspace(), response))
    }

    /// Builds the request for the rollback of a range.
    pub(crate) async fn rollback_request(&self, range: &Range, revision: i64) -> Result<pb::RollbackRequest> {
        let request_for = |range: &Range| -> Result<pb::RollbackRequest> {
            let span = range.span(self.keyspace())?;
            Ok(pb::RollbackRequest {
                key: span.key,
                range_end: span.range_end,
                revision,
                ..pb::RollbackRequest::default()
            })
        };
        let subtree = match Subtree::of_prefix(&range.start) {
            Some(subtree) if !range.single => subtree,
            _ => return request_for(range),
        };

        // The key is only named if it differs, so that a user who has just the folder can roll it back.
        let key = request_for(&Range::key(subtree.key))?;
        let mut request = request_for(&Range::prefix(subtree.folder()))?;
        match self.would_restore(&key, &key.key).await {
            Ok(true) => request.also_key = key.key,
            Ok(false) => return Ok(request),
            Err(error) if error.kind == ErrorKind::Denied => return Ok(request),
            Err(error) => return Err(error),
        }
        if !self.would_restore(&request, &request.also_key).await? {
            let message = cause!(
                "this server cannot roll back the key {} together with its folder",
                printable(subtree.key)
            )
            .hint("upgrade it, or roll back the key, and then the prefix with a slash at its end");
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        Ok(request)
    }

    /// Returns whether a rollback would change `key`, which must be the first of its keys.
    async fn would_restore(&self, request: &pb::RollbackRequest, key: &[u8]) -> Result<bool> {
        let request = pb::RollbackRequest {
            dry_run: true,
            ..request.clone()
        };
        let call = Call::read("rollback", key);
        match send!(self, call, HistoryClient, rollback, request).await {
            Ok(preview) => Ok(preview.changes.first().is_some_and(|change| change.key == key)),
            // A schema refuses a dry run, but not a proposal.
            Err(error) if error.kind == ErrorKind::SchemaViolation => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Removes the old values of a key for good, and keeps their authors, times and comments. It needs root.
    pub async fn redact(&self, asked: &pb::RedactRequest, comment: &str) -> Result<pb::RedactResponse> {
        let request = pb::RedactRequest {
            key: self.keyspace().key(&asked.key)?,
            ..*asked
        };
        let comment = Comment::new(comment)?;
        let call = Call::new("redaction", &asked.key, !asked.dry_run);
        send!(self, call, HistoryClient, redact, request, comment).await
    }

    /// Sets a retention rule. History beyond its limits is pruned immediately.
    pub async fn set_retention(&self, rule: &Retention) -> Result<()> {
        self.retention_rule(rule, false).await
    }

    /// Removes the rule for a prefix. The rule for the whole store is reset to the default instead.
    pub async fn remove_retention(&self, prefix: impl AsRef<[u8]>) -> Result<()> {
        let rule = Retention {
            prefix: Bytes::copy_from_slice(prefix.as_ref()),
            ..Retention::default()
        };
        self.retention_rule(&rule, true).await
    }

    async fn retention_rule(&self, rule: &Retention, remove: bool) -> Result<()> {
        let prefix = [self.options().prefix.as_slice(), &rule.prefix].concat();
        let request = pb::SetRetentionRequest {
            retention: Some(pb::Retention {
                prefix: prefix.into(),
                count: rule.count,
                max_age_secs: rule.max_age_secs,
                ..pb::Retention::default()
            }),
            remove,
        };
        let call = Call::write("retention rule", &rule.prefix);
        send!(self, call, HistoryClient, set_retention, request).await?;
        Ok(())
    }

    /// Returns the size of the history, and the keys that use most of it. The client's prefix does not apply.
    pub async fn history_usage(&self) -> Result<pb::ListRetentionResponse> {
        let request = pb::ListRetentionRequest { usage: true };
        let call = Call::read("history usage", b"");
        send!(self, call, HistoryClient, list_retention, request).await
    }

    /// Lists the retention rules under the client's prefix, sorted by prefix.
    pub async fn retention(&self) -> Result<Vec<Retention>> {
        let request = pb::ListRetentionRequest::default();
        let call = Call::read("retention rules", b"");
        let response = send!(self, call, HistoryClient, list_retention, request).await?;
        let prefix = self.options().prefix.as_slice();
        let below = response.retention.into_iter().filter_map(|rule| {
            let below = rule.prefix.strip_prefix(prefix)?;
            Some(Retention {
                prefix: rule.prefix.slice_ref(below),
                count: rule.count,
                max_age_secs: rule.max_age_secs,
                is_subtree: rule.is_subtree,
            })
        });
        Ok(below.collect())
    }
}
