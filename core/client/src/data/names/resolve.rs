//! Finds out whether a name is a key or a field, and what the later layers have for it.

use std::cell::Cell;
use std::convert::Infallible;
use std::iter::once;

use cfgstore_paths::name::is_document;
use cfgstore_paths::{Layers, Place, json, path};
use cfgstore_seal::{is_envelope, is_managed};

use super::guards::KeyRevision;
use super::{Keys, Stored, wording};
use crate::error::Result;

/// The limit on the text that one transaction may have searched. A document counts once for each level of a path.
const MAX_SEARCHED_BYTES: usize = 256 << 20;

/// The longest existing key at the start of a name.
#[derive(Clone, Copy)]
pub(super) struct Found<'a> {
    /// The key without its layer.
    pub key: &'a [u8],
    /// The rest of the name, unless the key is all of it.
    pub path: Option<&'a [u8]>,
    pub stored: Stored<'a>,
}

/// What one layer has for a name.
pub(super) struct Search<'a> {
    pub found: Option<Found<'a>>,
    /// The readable keys that were tried, with the longest first.
    pub tried: Vec<KeyRevision>,
    /// Whether a key was skipped, because the caller may not read it.
    pub has_skipped: bool,
}

/// A field of a document in the first layer, or of one that the first layer would override.
pub(super) struct Field<'a> {
    /// The document's key without its layer.
    pub key: &'a [u8],
    pub path: &'a [u8],
    /// The first layer's document.
    pub own: Option<Stored<'a>>,
    /// Whether the first layer has the field.
    pub is_present: bool,
    /// Whether readers get a value from a later layer instead.
    pub is_inherited: bool,
    /// The later layers' documents of the same name, if they are merged and the first layer lacks the field.
    pub later: Vec<Stored<'a>>,
}

/// What a name refers to.
pub(super) struct Resolved<'a> {
    pub first_layer: Search<'a>,
    /// The keys of the later layers that were tried.
    pub tried_later: Vec<KeyRevision>,
    /// `None` if the name is a key, which may be missing.
    pub field: Option<Field<'a>>,
    /// Whether a later layer has the name as a key.
    pub is_inherited_key: bool,
}

pub(super) struct Resolver<'a> {
    pub keys: &'a dyn Keys,
    pub layers: &'a Layers,
    searched_bytes: Cell<usize>,
}

impl<'a> Resolver<'a> {
    pub fn new(keys: &'a dyn Keys, layers: &'a Layers) -> Resolver<'a> {
        Resolver {
            keys,
            layers,
            searched_bytes: Cell::new(0),
        }
    }

    /// Returns the key of this name in the first layer.
    pub fn full_key(&self, name: &[u8]) -> Vec<u8> {
        [&self.layers.prefixes()[0], name].concat()
    }

    /// Resolves a name in the first layer alone, as a condition does.
    pub fn resolve_in_first_layer(&self, name: &'a [u8]) -> Result<Resolved<'a>> {
        let layer = &self.layers.prefixes()[0];
        let first_layer = self.search(layer, name);
        let mut field = None;
        if let Some(Found {
            key,
            path: Some(path),
            stored,
        }) = first_layer.found
            && self.has_fields(&self.full_key(key), stored, path)?
        {
            field = Some(Field {
                key,
                path,
                own: Some(stored),
                is_present: json::find(stored.value, path).is_some(),
                is_inherited: false,
                later: Vec::new(),
            });
        }
        Ok(Resolved {
            first_layer,
            tried_later: Vec::new(),
            field,
            is_inherited_key: false,
        })
    }

    /// Resolves a name for a write, which must not hide what the later layers have.
    pub fn resolve(&self, name: &'a [u8]) -> Result<Resolved<'a>> {
        let mut resolved = self.resolve_in_first_layer(name)?;
        let is_own_key = resolved
            .first_layer
            .found
            .is_some_and(|found| found.path.is_none());
        let is_own_field = resolved.field.as_ref().is_some_and(|field| field.is_present);
        let may_inherit = self.layers.prefixes().len() > 1 && path::parent(name).is_some();
        if may_inherit && !is_own_key && !is_own_field {
            self.add_later_layers(name, &mut resolved)?;
        }
        Ok(resolved)
    }

    /// Adds what readers get from the later layers, and the document that an override would replace or patch.
    fn add_later_layers(&self, name: &'a [u8], resolved: &mut Resolved<'a>) -> Result<()> {
        let prefixes = self.layers.prefixes();
        let mut documents = Vec::new();
        for layer in &prefixes[1..] {
            let Search { found, tried, .. } = self.search(layer, name);
            resolved.tried_later.extend(tried);
            if let Some(Found {
                key,
                path: Some(path),
                stored,
            }) = found
                && self.has_fields(&[layer, key].concat(), stored, path)?
            {
                documents.push((key, path));
            }
        }

        let read = |layer: usize, key: &[u8]| {
            let full_key = [&prefixes[layer], key].concat();
            if !self.keys.may_read(&full_key) {
                return None;
            }
            self.keys.get(&full_key)
        };
        let Ok::<_, Infallible>(decision) = self.layers.decide(&Place::of_name(name), |layer, place| {
            Ok(read(layer, place.key).map(|stored| stored.value))
        });
        let deciding_key = decision.map(|decision| decision.key);
        resolved.is_inherited_key = deciding_key == Some(name);

        // A key of the first layer may override a key of a later one. And behind a value of the first layer whose key is
        // at least as long, an inherited document does not count.
        if resolved.field.is_none() && !resolved.is_inherited_key {
            let own_length = resolved.first_layer.found.map_or(0, |own| own.key.len());
            documents.retain(|(key, _)| {
                key.len() > own_length && deciding_key.is_none_or(|deciding| deciding == *key)
            });
            resolved.field = documents.first().map(|&(key, path)| Field {
                key,
                path,
                own: None,
                is_present: false,
                is_inherited: false,
                later: Vec::new(),
            });
        }
        if let Some(field) = &mut resolved.field {
            field.is_inherited = deciding_key.is_some();
            if self.layers.merges() {
                field.later = (1..prefixes.len())
                    .filter_map(|layer| read(layer, field.key))
                    .collect();
            }
        }
        Ok(())
    }

    /// Tries the keys `a.b.c`, `a.b` and `a` for the name `a.b.c`. Like a read, it skips those that are not readable.
    fn search(&self, layer: &[u8], name: &'a [u8]) -> Search<'a> {
        let mut search = Search {
            found: None,
            tried: Vec::new(),
            has_skipped: false,
        };
        for (key, path) in candidates(name) {
            let full_key = [layer, key].concat();
            if !self.keys.may_read(&full_key) {
                search.has_skipped = true;
                continue;
            }
            let stored = self.keys.get(&full_key);
            search
                .tried
                .push((full_key, stored.map_or(0, |stored| stored.mod_revision)));
            if let Some(stored) = stored {
                search.found = Some(Found { key, path, stored });
                break;
            }
        }
        search
    }

    /// Returns the key of a document that has this field, or may have it, whoever may read that document.
    pub fn document_with_field(&self, name: &[u8]) -> Result<Option<Vec<u8>>> {
        for (key, path) in candidates(name) {
            let full_key = self.full_key(key);
            let Some(stored) = self.keys.get(&full_key) else {
                continue;
            };
            let Some(path) = path else { break };
            self.count_search(stored.value, path)?;
            let may_have_field = if is_envelope(stored.value) {
                !is_managed(stored.value)
            } else {
                is_document(stored.value) && json::find(stored.value, path).is_some()
            };
            return Ok(may_have_field.then_some(full_key));
        }
        Ok(None)
    }

    /// Returns whether a value is a document. Fails if only its decryption could tell.
    fn has_fields(&self, full_key: &[u8], stored: Stored<'_>, path: &[u8]) -> Result<bool> {
        if let Some(error) = stored.unopened {
            return Err(error.clone());
        }
        if is_managed(stored.value) {
            return Ok(false);
        }
        if is_envelope(stored.value) {
            return Err(wording::sealed_document(full_key));
        }
        self.count_search(stored.value, path)?;
        Ok(is_document(stored.value))
    }

    /// Fails once the transaction has had too much text searched.
    pub fn count_search(&self, document: &[u8], path: &[u8]) -> Result<()> {
        let levels = path::segments(path).count();
        let total = self
            .searched_bytes
            .get()
            .saturating_add(document.len().saturating_mul(levels));
        self.searched_bytes.set(total);
        if total > MAX_SEARCHED_BYTES {
            return Err(wording::too_much_to_search(MAX_SEARCHED_BYTES));
        }
        Ok(())
    }
}

/// Returns the keys that a name may refer to, with the longest first, and each with the path inside it.
fn candidates(name: &[u8]) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    once((name, None)).chain(path::documents(name).map(|(key, path)| (key, Some(path))))
}
