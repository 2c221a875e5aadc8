//! Finds keys that have the name of a path in another key.
//!
//! A reader of `/db.port` gets the member `port` of the document `/db`, unless a key `/db.port` exists. Such a key
//! therefore hides the member, and a write of either side can bring that about. A write by name refuses to create such
//! a key, but imported files and the proposals of other clients keep their names as they are.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_client::paths::json;
use cfgstore_client::paths::name::is_document;
use cfgstore_client::seal::{Keyring, is_managed};
use cfgstore_promotion::is_flag;

use crate::change::{PlannedWrite, decrypt_if_sealed};
use crate::facts::{StoreBeforeWrite, split_into_key_and_path};

/// A key such as `/db.port`, which hides the path `port` in the document `/db`.
pub(crate) struct HiddenPath {
    pub key: Bytes,
    pub document: Bytes,
    pub path: Bytes,
    pub kind: ShadowingKind,
    /// Whether the write creates the key. A feature flag does not count, because its name is never read as a field.
    pub is_new_key: bool,
}

/// How a key and a document get in each other's way.
pub(crate) enum ShadowingKind {
    /// The key exists already, and the written document has a value at the path.
    WrittenDocumentHasPath,
    /// The key is written, and the document has a value at the path.
    DocumentHasPath,
    /// The key is written, and the document cannot be decrypted.
    DocumentIsSealed,
    /// The key is written. The document lacks the path so far, but has a schema that does not cover the key.
    KeyEscapesSchema,
}

/// Returns the paths that are hidden after the writes, if the hiding key or the document is among the written keys.
pub(crate) fn check(
    writes: &[PlannedWrite],
    store_state: &StoreBeforeWrite,
    keyring: Option<&Keyring>,
) -> Vec<HiddenPath> {
    // These are the known keys after the writes. A deleted key has `None`.
    let mut values = BTreeMap::from_iter(store_state.stored.iter().map(|(key, kv)| (key, Some(&kv.value))));
    values.extend(writes.iter().map(|write| (&write.key, write.value.as_ref())));
    let written = BTreeSet::from_iter(writes.iter().map(|write| &write.key));

    let path_hidden_by = |key: &Bytes| {
        // Of the documents in which the key could be a path, the existing one with the longest name counts.
        let (document, value, path) = split_into_key_and_path(key).find_map(|(document, path)| {
            let document = key.slice_ref(document);
            let value = values.get(&document).copied().flatten()?;
            Some((document, value, path))
        })?;
        let is_key_written = written.contains(key);
        if !is_key_written && !written.contains(&document) {
            return None;
        }

        // This is `None` if the document cannot be decrypted.
        let has_path =
            decrypt_if_sealed(&document, value, keyring).map(|value| json::find(&value, path).is_some());
        let kind = match has_path {
            Some(true) if !is_key_written => ShadowingKind::WrittenDocumentHasPath,
            _ if !is_key_written => return None,
            Some(true) => ShadowingKind::DocumentHasPath,
            None => ShadowingKind::DocumentIsSealed,
            Some(false) if escapes_schema(key, &document, store_state) => ShadowingKind::KeyEscapesSchema,
            Some(false) => return None,
        };
        let is_feature_flag = values
            .get(key)
            .copied()
            .flatten()
            .is_some_and(|value| is_flag(key, value));
        Some(HiddenPath {
            key: key.clone(),
            document,
            path: Bytes::copy_from_slice(path),
            kind,
            is_new_key: store_state.value(key).is_none() && !is_feature_flag,
        })
    };

    let existing = values.iter().filter(|(_, value)| value.is_some());
    existing.filter_map(|(key, _)| path_hidden_by(key)).collect()
}

/// Returns the document of which a new key's name is a field, present or not. Such a key is refused if a user has named
/// it. An encrypted value counts as a document unless the keyring shows that it is none.
pub fn document_of_new_key<'a>(
    write: &'a PlannedWrite,
    store_state: &StoreBeforeWrite,
    keyring: Option<&Keyring>,
) -> Option<&'a [u8]> {
    if store_state.value(&write.key).is_some() || is_flag(&write.key, write.value.as_ref()?) {
        return None;
    }
    let (document, value) = split_into_key_and_path(&write.key)
        .find_map(|(document, _)| Some((document, store_state.value(document)?)))?;
    if is_managed(value)
        || decrypt_if_sealed(document, value, keyring).is_some_and(|value| !is_document(&value))
    {
        return None;
    }
    Some(document)
}

/// Returns whether a schema validates the document but not the key, so that the key's value goes unchecked.
fn escapes_schema(key: &[u8], document: &[u8], store_state: &StoreBeforeWrite) -> bool {
    store_state
        .schemas
        .iter()
        .any(|(pattern, _)| pattern.matches(document) && !pattern.matches(key))
}
