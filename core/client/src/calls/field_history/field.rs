//! The past of one field, as the versions of its document show it.

use bytes::Bytes;
use cfgstore_common::redacted::is_placeholder;
use cfgstore_documents::Value;
use cfgstore_paths::json;
use cfgstore_paths::name::is_document;
use cfgstore_seal::{is_envelope, is_managed};

use super::wording;
use crate::calls::blame::{Blame, blame_leaves};
use crate::calls::difference::Diff;
use crate::calls::history::{HistoryChange, HistoryQuery};
use crate::calls::watch::ChangeKind;
use crate::client::Client;
use crate::data::key_difference::KeyDifference;
use crate::data::kv::{KeyValue, Range};
use crate::error::{Error, ErrorKind, Result};

/// A field with the retained versions of its document. [`Client::field_history`] returns it.
///
/// Its results treat the field like a key: they have its whole name as the key, and its JSON as the value.
pub struct FieldHistory {
    pub(super) client: Client,
    pub(super) name: Bytes,
    /// The key of the document, with which the name begins.
    pub(super) document: Bytes,
    /// The longer keys at the start of the name that the caller may read. Each would hide the field.
    pub(super) longer_keys: Vec<Bytes>,
    /// The present document, as it is stored.
    pub(super) current: Option<KeyValue>,
    /// The revision at which `current` was read.
    read_at: i64,
    /// The changes of the document up to that revision, oldest first and as they are stored.
    document_changes: Vec<HistoryChange>,
}

impl FieldHistory {
    /// Reads the document and its history.
    pub(super) async fn read(client: &Client, name: Bytes, document: Bytes) -> Result<FieldHistory> {
        let range = Range::key(&document);
        let mut present = client.as_stored().range(&range).await?;
        let query = HistoryQuery {
            to_revision: present.revision,
            ..HistoryQuery::of(range)
        };
        Ok(FieldHistory {
            client: client.clone(),
            name,
            document,
            longer_keys: Vec::new(),
            current: present.kvs.pop(),
            read_at: present.revision,
            document_changes: client.as_stored().history(&query).await?,
        })
    }

    /// Returns the key of the document.
    pub fn document(&self) -> &[u8] {
        &self.document
    }

    /// Returns whether the document is encrypted now, or was so in a retained version.
    pub fn is_secret(&self) -> bool {
        self.stored_versions().any(|value| is_envelope(value))
    }

    pub(super) fn path(&self) -> &[u8] {
        &self.name[self.document.len() + 1..]
    }

    /// Returns the retained values of the document as they are stored, the present one last.
    pub(super) fn stored_versions(&self) -> impl DoubleEndedIterator<Item = &Bytes> {
        let puts = self
            .document_changes
            .iter()
            .filter(|change| change.kind == ChangeKind::Put);
        let old = puts.map(|change| &change.value);
        old.chain(self.current.iter().map(|kv| &kv.value))
    }

    /// Decrypts a version of the document. A variable's secret stays as it is, because it has no fields.
    pub(super) fn open(&self, stored: &Bytes) -> Result<Bytes> {
        let keyspace = self.client.keyspace();
        let key = keyspace.key(&self.document)?;
        match keyspace.open(&key, stored.clone()) {
            (_, Some(error)) => Err(*error),
            (value, None) if is_envelope(&value) && !is_managed(&value) => Err(Error::needs_keyring(&key)),
            (value, None) => Ok(value),
        }
    }

    /// Returns the field in a decrypted version of the document.
    pub(super) fn find_in(&self, document: &Bytes) -> Option<Bytes> {
        if !is_document(document) || is_placeholder(document) {
            return None;
        }
        json::find(document, self.path()).map(|field| document.slice_ref(field))
    }

    /// Returns the field in a stored version of the document.
    pub(super) fn value_in(&self, stored: Option<&Bytes>) -> Result<Option<Bytes>> {
        match stored {
            Some(stored) => Ok(self.find_in(&self.open(stored)?)),
            None => Ok(None),
        }
    }

    /// Returns the stored document at a revision. Fails like [`Client::keys_at`], and if it was redacted.
    pub(super) async fn stored_at(&self, revision: i64) -> Result<Option<Bytes>> {
        let range = Range::key(&self.document);
        let mut found = self.client.as_stored().keys_at(&range, revision).await?;
        match found.pop() {
            Some(key) if is_placeholder(&key.value) => Err(wording::redacted(&self.document, revision)),
            key => Ok(key.map(|key| key.value)),
        }
    }

    /// Returns the changes of the field that match `query`, whose range is ignored.
    ///
    /// A change of the document counts if the field is known to differ from the version before. An old version that
    /// cannot be decrypted counts too, with its error. If the newest one cannot be decrypted, the call fails.
    pub fn changes(&self, query: &HistoryQuery) -> Result<Vec<HistoryChange>> {
        self.value_in(self.stored_versions().next_back())?;

        let mut changes = self.all_changes();
        changes.retain(|change| query.selects(change));
        if query.newest_first {
            changes.reverse();
        }
        if query.limit > 0 {
            changes.truncate(query.limit.try_into().unwrap_or(usize::MAX));
        }
        Ok(changes)
    }

    /// Returns the changes of the field, oldest first.
    fn all_changes(&self) -> Vec<HistoryChange> {
        let mut changes = Vec::<HistoryChange>::new();
        for change in &self.document_changes {
            let last = changes.last();
            // A field that existed before its first retained change has had at least one write.
            let next_version = last.map_or(1, |last| last.version.max(1)) + 1;
            let of_field = HistoryChange {
                key: self.name.clone(),
                version: next_version,
                previous_revision: last.map_or(0, |last| last.revision),
                previous_value: None,
                ..change.clone()
            };

            let stored = Some(&change.value).filter(|_| change.kind == ChangeKind::Put);
            let after = match self.value_in(stored) {
                Ok(after) => after,
                Err(error) => {
                    let unopened = Some(Box::new(error));
                    changes.push(HistoryChange { unopened, ..of_field });
                    continue;
                }
            };

            // The version before is unknown if it was pruned or redacted, or cannot be decrypted.
            let is_creation = change.version == 1;
            if (change.previous_value.is_none() && !is_creation) || is_placeholder(&change.value) {
                continue;
            }
            let Ok(before) = self.value_in(change.previous_value.as_ref()) else {
                continue;
            };
            let (kind, version) = match (&before, &after) {
                _ if self.difference(before.clone(), after.clone()).is_none() => continue,
                (_, None) => (ChangeKind::Delete, 0),
                (None, _) => (ChangeKind::Put, 1),
                _ => (ChangeKind::Put, next_version),
            };
            changes.push(HistoryChange {
                kind,
                version,
                value: after.unwrap_or_default(),
                previous_value: before,
                ..of_field
            });
        }
        changes
    }

    pub(super) fn difference(&self, before: Option<Bytes>, after: Option<Bytes>) -> KeyDifference {
        KeyDifference {
            key: self.name.clone(),
            before,
            after,
            unopened: None,
        }
    }

    /// Compares the field at two revisions, as [`Client::diff`] does for a key. Fails if a version cannot be decrypted.
    pub async fn diff(&self, from: i64, to: Option<i64>) -> Result<Diff> {
        let to = to.unwrap_or(self.read_at);
        let before = self.value_in(self.stored_at(from).await?.as_ref())?;
        let after = self.value_in(self.stored_at(to).await?.as_ref())?;
        let mut keys = vec![self.difference(before, after)];
        keys.retain(|difference| !difference.is_none());
        Ok(Diff { to, keys })
    }

    /// Finds the change that last modified each value in the field, as [`Client::blame`] does for a key.
    pub fn blame(&self) -> Result<Blame> {
        let Some(value) = self.value_in(self.current.as_ref().map(|kv| &kv.value))? else {
            return Err(Error::new(ErrorKind::NotFound, wording::missing(&self.name)));
        };
        if self.document_changes.is_empty() {
            return Err(wording::no_history(&self.document));
        }
        let value = Value::of_stored(&value).map_err(|error| wording::undecodable(&self.name, &error))?;
        let mut changes = self.all_changes();
        changes.reverse();
        let leaves = blame_leaves(&value, &changes);
        Ok(Blame { changes, leaves })
    }
}
