//! Reads all keys that start with a prefix, as a flat or a nested array.

use cfgstore_client::paths::tree::Tree;
use cfgstore_local::from_mirror;
use ext_php_rs::types::{ZendHashTable, Zval};

use super::Reader;
use super::scope::denied;
use crate::engine::convert::{Map, convert, plain};
use crate::engine::zval::{self, Shared};
use crate::engine::{protect, sys};
use crate::failure::Result;

impl Reader {
    /// Returns an array of the keys and their values.
    pub fn all(&self, prefix: &[u8]) -> Result<Zval> {
        self.with_values(prefix, |values| convert(&Map(&values)))
    }

    /// Returns the values in an array that is nested by the slashes after `prefix`.
    pub fn tree(&self, prefix: &[u8]) -> Result<Zval> {
        self.with_values(prefix, |values| {
            let values = values
                .into_iter()
                .map(|(key, value)| (&key[prefix.len()..], value));
            let tree = Tree::of(values).map_err(cfgstore_client::Error::from)?;
            protect(|| nested(&tree, None))
        })
    }

    /// Passes the keys without their layer, in byte order, and their values to `body`.
    fn with_values<T>(
        &self,
        prefix: &[u8],
        body: impl FnOnce(Vec<(&[u8], Shared)>) -> Result<T>,
    ) -> Result<T> {
        let (snapshot, layers) = (self.snapshot(), self.scope.layers.prefixes());
        let starts = self.scope.layers.below(prefix);
        let (mut values, mut layered_keys) = (Vec::new(), Vec::new());
        for (layer, start) in layers.chunks(1).zip(starts.prefixes()) {
            if !snapshot.covers_prefix(start) {
                return Err(denied(layer, "all keys that start with", prefix));
            }
            for entry in snapshot.iter_prefix(start) {
                let entry = entry.map_err(|error| from_mirror(&error))?;
                match &entry.key[layer[0].len()..] {
                    key if layers.len() == 1 => values.push((key, self.value_in(&snapshot, &entry)?)),
                    // The empty key cannot be read from layers.
                    [] => {}
                    key => layered_keys.push(key),
                }
            }
        }
        layered_keys.sort_unstable();
        layered_keys.dedup();
        for key in layered_keys {
            let slot = self.key_slot(key)?;
            values.extend(
                slot.as_deref()
                    .and_then(|slot| slot.value_of_key())
                    .map(|value| (key, Shared::copy_of(value))),
            );
        }
        self.scope.store.stats.count_read(!values.is_empty());
        body(values)
    }
}

/// Converts a tree. `inherited` is what a shorter key has at this place. This may bail out.
fn nested(tree: &Tree<Shared>, inherited: Option<&Zval>) -> Zval {
    let own = tree.value.as_deref().or(inherited);
    if let Some(value) = own.filter(|_| tree.children.is_empty()) {
        return value.shallow_clone();
    }
    let own = own.and_then(zval::as_array);
    let mut array = own.map_or_else(ZendHashTable::new, ZendHashTable::to_owned);
    for (name, child) in &tree.children {
        let value = Shared::new(nested(child, own.and_then(|own| zval::find(own, name))));
        // SAFETY: the pointer and the length come from a slice. `own` keeps a replaced value alive.
        unsafe { sys::cfg_array_insert(&mut array, name.as_ptr(), name.len(), &value) };
    }
    plain(array)
}
