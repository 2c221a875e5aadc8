//! Reads all keys that start with a prefix, as a flat or a nested array.

use cfgstore_client::paths::prefix::{PROMOTION_LIST_MEMBER, is_open_ended, is_promotion_name};
use cfgstore_client::paths::tree::Tree;
use cfgstore_local::from_mirror;
use ext_php_rs::types::{ZendHashTable, Zval};

use super::Reader;
use super::reader::Content;
use super::scope::denied;
use crate::engine::convert::{Map, convert, plain};
use crate::engine::zval::{self, Shared};
use crate::engine::{protect, sys};
use crate::failure::Result;

impl Reader {
    /// Returns an array of the keys and their values.
    pub fn all(&self, prefix: &[u8]) -> Result<Zval> {
        self.with_values(prefix, |mut values| {
            // A listing of the whole store may be a backup, so it stays complete.
            values
                .retain(|(key, value)| prefix.is_empty() && key.starts_with(b"/") || is_setting(key, value));
            convert(&Map(&values))
        })
    }

    /// Returns the values in an array that is nested by the slashes after `prefix`.
    pub fn tree(&self, prefix: &[u8]) -> Result<Zval> {
        self.with_values(prefix, |values| {
            let values = values
                .into_iter()
                .filter(|(key, value)| is_setting(key, value))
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
        let (Content { snapshot, choice }, layers) = (self.content(), self.scope.layers.prefixes());
        let starts = self.scope.layers.below(prefix);
        let (mut values, mut layered_keys) = (Vec::new(), Vec::new());
        for (layer, start) in layers.chunks(1).zip(starts.prefixes()) {
            if !snapshot.covers_prefix(start) {
                return Err(denied(layer, "all keys that start with", prefix));
            }
            let candidates = match &choice {
                Some(choice) => choice.candidates(&snapshot, start)?,
                None => Vec::new(),
            };
            for entry in snapshot.iter_prefix(start) {
                let entry = entry.map_err(|error| from_mirror(&error))?;
                match &entry.key[layer[0].len()..] {
                    key if layers.len() > 1 => layered_keys.push(key),
                    _ if (candidates.binary_search_by_key(&entry.key, |found| found.key)).is_ok() => {}
                    key => values.push((key, self.value_in(&snapshot, &entry, self.view)?)),
                }
            }
            for candidate in &candidates {
                let key = &candidate.key[layer[0].len()..];
                let Some(choice) = choice.as_ref().filter(|_| layers.len() == 1) else {
                    layered_keys.push(key);
                    continue;
                };
                let stored = snapshot.get(candidate.key).map_err(|error| from_mirror(&error))?;
                if let Some(entry) = choice.choose(candidate, stored) {
                    values.push((key, self.value_in(&snapshot, &entry, choice.stamp)?));
                }
            }
            if !candidates.is_empty() {
                values.sort_by_key(|(key, _)| *key);
            }
        }
        // The empty key cannot be read from layers.
        layered_keys.retain(|key| !key.is_empty());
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

fn is_setting(key: &[u8], value: &Zval) -> bool {
    is_open_ended(key) || !is_promotion_list(value)
}

/// Tests the decoded value, which already reflects the keyring, the layers and any release.
#[cold]
fn is_promotion_list(value: &Zval) -> bool {
    let document = zval::as_array(value).filter(|members| members.len() == 1);
    let list = document.and_then(|members| zval::find(members, PROMOTION_LIST_MEMBER.as_bytes()));
    list.and_then(zval::as_array).is_some_and(|names| {
        zval::entries(names).all(|(key, name)| {
            key.is_none()
                && zval::as_string(name)
                    .map(zval::bytes)
                    .is_some_and(is_promotion_name)
        })
    })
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
