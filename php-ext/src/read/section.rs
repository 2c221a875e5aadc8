//! Nests the keys of a section of Laravel's configuration, so that a request merges only what its files also have.
//! `View::section()` in the stub describes the result.

use std::collections::BTreeMap;

use cfgstore_client::paths::tree::{MAX_PARTS, Tree};
use ext_php_rs::types::{ZendHashTable, Zval};

use crate::engine::convert::{plain, string};
use crate::engine::zval::{self, Shared};
use crate::engine::{protect, sys};
use crate::failure::Result;

type Node<'a> = Tree<'a, &'a (&'a [u8], Shared)>;

/// `values` are in byte order, so a key with a slash replaces the same one with a dot.
pub(super) fn arrange<'a>(values: impl Iterator<Item = (&'a [u8], Shared)>, name: &[u8]) -> Result<Zval> {
    let mut by_path = BTreeMap::new();
    for (key, value) in values {
        let path = Vec::from_iter(key.iter().map(|&byte| if byte == b'/' { b'.' } else { byte }));
        by_path.insert(path, (key, value));
    }
    let mut root = Node::empty();
    for (path, entry) in &by_path {
        let parts = path.split(|&byte| byte == b'.');
        if parts.clone().count() > MAX_PARTS {
            return Ok(zval::empty_array());
        }
        parts.fold(&mut root, Tree::child).value = Some(entry);
    }
    let Some(section) = root.get(name) else {
        return Ok(zval::empty_array());
    };
    protect(|| {
        let (mut result, (values, keys, _)) = (ZendHashTable::new(), nested(section));
        insert(&mut result, b"values", values);
        insert(&mut result, b"keys", keys);
        plain(result)
    })
}

/// Returns a node's values, its keys, and whether it must be merged even without a file. This may bail out.
fn nested(node: &Node) -> (Zval, Zval, bool) {
    if let Some((key, value)) = node.value.filter(|_| node.children.is_empty()) {
        let is_sealed = zval::as_array(value).is_some_and(|array| zval::find(array, b"$sealed").is_some());
        return (value.shallow_clone(), string(key), is_sealed);
    }
    let [mut values, mut keys, mut unmerged] = [(); 3].map(|()| ZendHashTable::new());
    for (name, child) in &node.children {
        let (value, key, needs_merge) = nested(child);
        insert(&mut values, name, value);
        insert(&mut keys, name, key);
        if needs_merge {
            insert(&mut unmerged, name, plain(true));
        }
    }
    let needs_merge = node.value.is_some() || !unmerged.is_empty();
    if let Some((key, _)) = node.value {
        insert(&mut keys, b"/own", string(key));
    }
    if needs_merge {
        insert(&mut keys, b"/unmerged", plain(unmerged));
    }
    (plain(values), plain(keys), needs_merge)
}

fn insert(array: &mut ZendHashTable, name: &[u8], value: Zval) {
    // SAFETY: the pointer and the length come from a slice. No name is inserted twice, so no value is destroyed.
    unsafe { sys::cfg_array_insert(array, name.as_ptr(), name.len(), &Shared::new(value)) };
}
