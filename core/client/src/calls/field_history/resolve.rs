//! Decides whether a name in one of the history's calls means a key or a field.
//!
//! Reads consider only the keys that exist. Here, deleted keys and deleted documents count too, so a name can have
//! several meanings. It is then refused, because a rollback of the wrong one would not do what the caller wants.

use bytes::Bytes;
use cfgstore_common::namespace::is_reserved;
use cfgstore_paths::name::is_document;
use cfgstore_paths::path;

use super::field::FieldHistory;
use super::wording;
use crate::calls::history::HistoryQuery;
use crate::client::Client;
use crate::data::kv::Range;
use crate::error::{ErrorKind, Result};

impl Client {
    /// Returns the field that a range names, or `None` if it names keys. Its first `prefix_len` bytes are never split.
    /// Besides the history, the states at `revisions` count, which may be known although no history is kept.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidArgument`] if both a key and a field of that name have a history, or two fields.
    pub async fn field_history(
        &self,
        prefix_len: usize,
        range: &Range,
        revisions: &[i64],
    ) -> Result<Option<FieldHistory>> {
        let name = Bytes::copy_from_slice(&range.start);
        let (prefix, own_name) = name.split_at(prefix_len.min(name.len()));
        if !range.single || path::parent(own_name).is_none() || is_reserved(&self.keyspace().key(&name)?) {
            return Ok(None);
        }

        let mut longer_keys = Vec::new();
        let is_key = match self.has_history(range, revisions).await {
            Err(error) if error.kind == ErrorKind::Denied => false,
            is_key => {
                longer_keys.push(name.clone());
                is_key?
            }
        };

        // `known` is the document that has or had the field. `possible` is the one that a reader would ask for it, or
        // that may have had it and cannot be decrypted.
        let mut known: Option<FieldHistory> = None;
        let mut possible = None;
        let mut longest_existing: Option<Bytes> = None;
        let mut denial = None;
        for (key, path) in path::documents(own_name) {
            let key = name.slice(..prefix.len() + key.len());
            let mut field = match FieldHistory::read(self, name.clone(), key.clone()).await {
                // In `/app.v2/db`, a caller who may read only that folder does not mean a field of `/app`.
                Err(error) if error.kind == ErrorKind::Denied => {
                    if !path.contains(&b'/') {
                        denial = Some(error);
                    }
                    continue;
                }
                field => field?,
            };
            field.longer_keys = longer_keys.clone();
            longer_keys.push(key.clone());
            let exists = field.current.is_some();

            if field.has_existed(revisions).await? {
                if is_key {
                    return Err(wording::key_and_field(own_name, &key[prefix.len()..]));
                }
                if let Some(other) = known.map(|field| field.document).or(longest_existing.clone()) {
                    let documents = [&other, &key].map(|document| &document[prefix.len()..]);
                    return Err(wording::two_documents(own_name, documents));
                }
                known = Some(field);
            } else if possible.is_none() && longest_existing.is_none() && field.may_be_document() {
                possible = Some(field);
            }
            if exists {
                longest_existing.get_or_insert(key);
            }
        }

        if is_key {
            return Ok(None);
        }
        match (known.or(possible), denial) {
            (None, Some(denial)) if longest_existing.is_none() => Err(denial),
            (field, _) => Ok(field),
        }
    }

    /// Returns whether a key exists, has a retained change, or existed at one of the revisions.
    async fn has_history(&self, key: &Range, revisions: &[i64]) -> Result<bool> {
        let client = self.as_stored();
        let any_change = HistoryQuery {
            limit: 1,
            ..HistoryQuery::of(key.clone())
        };
        if !client.history(&any_change).await?.is_empty()
            || client.range(&key.clone().keys_only()).await?.count > 0
        {
            return Ok(true);
        }
        Ok(!client.known_values_at(key, revisions).await?.is_empty())
    }

    /// Returns the values that a key is still known to have had at these revisions.
    async fn known_values_at(&self, key: &Range, revisions: &[i64]) -> Result<Vec<Bytes>> {
        let mut values = Vec::new();
        for &revision in revisions {
            match self.keys_at(key, revision).await {
                Err(error) if error.kind == ErrorKind::Compacted => {}
                found => values.extend(found?.into_iter().map(|key| key.value)),
            }
        }
        Ok(values)
    }
}

impl FieldHistory {
    /// Returns whether a version of the document that can be read has the field.
    async fn has_existed(&self, revisions: &[i64]) -> Result<bool> {
        let has_field = |stored: &Bytes| matches!(self.value_in(Some(stored)), Ok(Some(_)));
        if self.stored_versions().rev().any(has_field) {
            return Ok(true);
        }
        let document = Range::key(&self.document);
        let values = self
            .client
            .as_stored()
            .known_values_at(&document, revisions)
            .await?;
        Ok(values.iter().any(has_field))
    }

    /// Returns whether the key is a document now, or its last value cannot be decrypted.
    fn may_be_document(&self) -> bool {
        match self.stored_versions().next_back().map(|stored| self.open(stored)) {
            Some(Ok(value)) => self.current.is_some() && is_document(&value),
            Some(Err(_)) => true,
            None => false,
        }
    }
}
