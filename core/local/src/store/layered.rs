//! The part of a store that exists only for a client with layers.
//!
//! Layers are prefixes that a read tries in order, such as `/shop/prod/` and then `/shop/defaults/`. The first layer
//! that has a key decides its value, unless the client merges the documents of all layers. Merged documents are cached.

use std::collections::HashMap;
use std::sync::Mutex;

use bytes::Bytes;
use cfgstore_client::blocking::Client;
use cfgstore_client::paths::{Layers, Place};
use cfgstore_client::{KeyValue, Result};
use cfgstore_mirror::{KeyPrefix, Snapshot};

use super::lookup::LayerEntry;
use super::state::unprefixed;
use crate::variable::{check_opened, is_wrapper};

/// Limits for the merged documents that are kept, with their keys and sources.
const MAX_MERGED_DOCUMENTS: usize = 4_096;
const MAX_MERGED_BYTES: usize = 8 << 20;

pub(super) struct LayeredReads {
    pub layers: Layers,
    /// The prefixes of all layers but the first.
    pub later: Box<[KeyPrefix]>,
    /// A client without a prefix. It connects only if a later layer has to be read from the server.
    pub client: Client,
    /// The cache of merged documents. It is only taken with `try_lock`, so a forked child that inherits it locked
    /// merges again instead of hanging.
    merged: Mutex<MergedDocuments>,
}

#[derive(Default)]
struct MergedDocuments {
    /// For each key, the values of its layers and their merged result. The values are compared, and not their
    /// revisions, because a store that is restored from an older copy reuses revisions.
    by_key: HashMap<Bytes, (Vec<Bytes>, Bytes)>,
    /// The bytes added since the map was last emptied.
    added_bytes: usize,
}

impl LayeredReads {
    pub fn new(layers: Layers, first: &Client) -> Result<LayeredReads> {
        Ok(LayeredReads {
            later: layers.prefixes()[1..]
                .iter()
                .map(|prefix| KeyPrefix::new(prefix))
                .collect(),
            layers,
            client: unprefixed(first)?,
            merged: Mutex::default(),
        })
    }

    /// Returns whether a key that the first layer has can be returned without a look at the others. That is so if
    /// layers are not merged and all later ones are readable, because an unreadable layer would make the read fail.
    #[inline(never)]
    pub fn first_layer_decides(&self, snapshot: &Snapshot) -> bool {
        !self.layers.merges()
            && self
                .later
                .iter()
                .all(|layer| snapshot.covers_prefix(layer.bytes()))
    }

    fn is_wrapper(&self, entry: &LayerEntry) -> bool {
        let key = [&self.layers.prefixes()[entry.layer], &entry.kv.key[..]].concat();
        is_wrapper(&key, &entry.kv.value)
    }

    /// Returns the value that [`Layers::decide`] gets for the entry of a place.
    pub fn value_for_decision(&self, entry: &LayerEntry, place: &Place) -> Result<Bytes> {
        if let Some(error) = &entry.kv.unopened {
            return Err(*error.clone());
        }
        if place.is_field() {
            // A variable is a text, and has no fields.
            if self.is_wrapper(entry) {
                return Ok(Bytes::new());
            }
            check_opened(&entry.kv.key, &entry.kv.value)?;
        }
        Ok(entry.kv.value.clone())
    }

    /// Combines the entries that the layers have for one key, in the order of the layers. The merged document is cached
    /// only with `may_cache`, which must be false for secrets.
    pub fn combine_entries(&self, mut found: Vec<LayerEntry>, may_cache: bool) -> Option<LayerEntry> {
        let layer = found.first()?.layer;
        if found.len() > 1 && self.is_wrapper(&found[0]) {
            found.truncate(1);
        }
        let kv = self.combine(found.into_iter().map(|entry| entry.kv).collect(), may_cache)?;
        Some(LayerEntry { layer, kv })
    }

    fn combine(&self, mut found: Vec<KeyValue>, may_cache: bool) -> Option<KeyValue> {
        if found.len() < 2 || !self.layers.merges() {
            return found.into_iter().next();
        }
        // A value that could not be decrypted cannot be merged, so it is returned with its error.
        if let Some(unopened) = found.iter().position(|kv| kv.unopened.is_some()) {
            return Some(found.swap_remove(unopened));
        }
        let values: Vec<Bytes> = found.iter().map(|kv| kv.value.clone()).collect();
        let first = found.swap_remove(0);

        // `None` means that the cache is not used, because it is busy or the value must not be kept.
        let mut merged = self.merged.try_lock().ok();
        if !may_cache {
            merged = None;
        }
        let value = match merged.as_ref().and_then(|merged| merged.by_key.get(&first.key)) {
            Some((sources, value)) if *sources == values => value.clone(),
            _ => {
                let value = self.layers.combine(values.iter().map(|value| &value[..]))?;
                let value = Bytes::from(value.into_owned());
                if let Some(merged) = &mut merged {
                    merged.insert(first.key.clone(), values, value.clone());
                }
                value
            }
        };
        Some(KeyValue { value, ..first })
    }
}

impl MergedDocuments {
    fn insert(&mut self, key: Bytes, sources: Vec<Bytes>, value: Bytes) {
        let size_bytes = key.len() + value.len() + sources.iter().map(Bytes::len).sum::<usize>();
        if size_bytes > MAX_MERGED_BYTES {
            return;
        }
        if self.by_key.len() == MAX_MERGED_DOCUMENTS || self.added_bytes + size_bytes > MAX_MERGED_BYTES {
            *self = MergedDocuments::default();
        }
        self.added_bytes += size_bytes;
        self.by_key.insert(key, (sources, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_merged_documents_are_limited() {
        let mut merged = MergedDocuments::default();
        for (count, size_bytes) in [
            (2 * MAX_MERGED_DOCUMENTS, 1),
            (20, 1 << 20),
            (1, MAX_MERGED_BYTES),
        ] {
            for number in 0..count {
                merged.insert(number.to_string().into(), Vec::new(), vec![0; size_bytes].into());
            }
            let kept_bytes: usize = merged.by_key.values().map(|(_, value)| value.len()).sum();
            assert!(
                (1..=MAX_MERGED_DOCUMENTS).contains(&merged.by_key.len()) && kept_bytes < MAX_MERGED_BYTES
            );
        }
    }
}
