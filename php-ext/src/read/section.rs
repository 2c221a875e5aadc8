//! Builds the result of `View::section()`, with which the Composer package lays stored keys over Laravel's
//! configuration.
//!
//! The keys of a section, such as `mail/from.name`, are nested by their slashes and dots. The result has two arrays of
//! that shape: `values`, and `keys` with the name of each value's key. The package's PHP code merges the result with
//! Laravel's own files in each request. To keep that cheap, it descends only into the branches that those files also
//! have, and into those that `keys` marks:
//!
//! - `/own` is the key of a branch that has a value as well as children.
//! - `/unmerged` lists the children that need such a merge.
//!
//! No part of a name contains a slash, so these cannot clash with one.
//!
//! For example, the key `mail/from.name` with the value `Shop` gives the section `mail` these arrays:
//!
//! ```text
//! values: {"from": {"name": "Shop"}}
//! keys:   {"from": {"name": "mail/from.name"}}
//! ```

use std::collections::BTreeMap;

use cfgstore_client::paths::tree::{MAX_PARTS, Tree};
use ext_php_rs::types::{ZendHashTable, Zval};

use crate::engine::convert::{plain, string};
use crate::engine::zval::{self, Shared};
use crate::engine::{protect, sys};
use crate::failure::Result;

type Node<'a> = Tree<'a, &'a (&'a [u8], Shared)>;

/// One node of the tree as PHP values.
struct Branch {
    values: Zval,
    keys: Zval,
    /// Whether PHP must merge it even without a file: it leads to a sealed value, or to a key that also has children.
    needs_merge: bool,
}

/// Returns the section `name`. `values` are in byte order, so a key with a slash replaces the same one with a dot.
pub(super) fn build_section<'a>(
    values: impl Iterator<Item = (&'a [u8], Shared)>,
    name: &[u8],
) -> Result<Zval> {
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

    root.sort_numbers();

    let Some(section) = root.get(name) else {
        return Ok(zval::empty_array());
    };
    protect(|| {
        let mut result = ZendHashTable::new();
        let Branch { values, keys, .. } = convert_node(section);
        insert(&mut result, b"values", values);
        insert(&mut result, b"keys", keys);
        plain(result)
    })
}

/// Converts a node with its children. PHP may bail out of this with a long jump, so call it within [`protect`].
fn convert_node(node: &Node) -> Branch {
    if let Some((key, value)) = node.value
        && node.children.is_empty()
    {
        let is_sealed = zval::as_array(value).is_some_and(|array| zval::find(array, b"$sealed").is_some());
        return Branch {
            values: value.shallow_clone(),
            keys: string(key),
            needs_merge: is_sealed,
        };
    }

    let [mut values, mut keys, mut unmerged] = [(); 3].map(|()| ZendHashTable::new());
    for (name, child) in &node.children {
        let branch = convert_node(child);
        insert(&mut values, name, branch.values);
        insert(&mut keys, name, branch.keys);
        if branch.needs_merge {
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
    Branch {
        values: plain(values),
        keys: plain(keys),
        needs_merge,
    }
}

fn insert(array: &mut ZendHashTable, name: &[u8], value: Zval) {
    // SAFETY: the pointer and the length come from a slice. No name is inserted twice, so no value is destroyed.
    unsafe { sys::cfg_array_insert(array, name.as_ptr(), name.len(), &Shared::new(value)) };
}
