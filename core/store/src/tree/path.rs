//! Paths, and the mapping between paths and keys.

use std::borrow::Cow;

use bytes::Bytes;
use cfgstore_common::namespace::is_reserved;

use crate::key::{Key, prefix_range_end};

/// Maximum length of a path, and of the prefix, in bytes. A key with a longer path has no node.
pub const MAX_PATH_BYTES: usize = 4_096;

/// Maximum number of names in a path. It bounds the parents that one key implies. A deeper key has no node.
pub const MAX_PATH_DEPTH: usize = 64;

pub(super) const ROOT: &[u8] = b"/";
pub(super) const CONFIG: &[u8] = b"/zookeeper/config";
/// The nodes that exist even without a key or children, in order.
pub(super) const BUILT_IN: [&[u8]; 4] = [ROOT, b"/zookeeper", CONFIG, b"/zookeeper/quota"];

/// Returns whether a path follows ZooKeeper's rules and is within the limits.
pub fn is_valid_path(path: &str) -> bool {
    let Some(names) = path.strip_prefix('/').filter(|_| path.len() <= MAX_PATH_BYTES) else {
        return false;
    };
    let is_allowed = |c| matches!(c, ' '..='~' | '\u{a0}'..='\u{d7ff}' | '\u{f900}'..='\u{ffef}');
    let is_name = |(depth, name): (usize, &str)| depth < MAX_PATH_DEPTH && !matches!(name, "" | "." | "..");
    names.is_empty() || (names.chars().all(is_allowed) && names.split('/').enumerate().all(is_name))
}

/// Returns whether a tree can have this prefix: it is empty or ends with a slash, and it is not reserved.
pub fn is_valid_prefix(prefix: &[u8]) -> bool {
    matches!(prefix, [] | [.., b'/']) && prefix.len() <= MAX_PATH_BYTES && !is_reserved(prefix)
}

/// Returns the part before the last slash, or the root.
pub(super) fn parent_of(path: &[u8]) -> &[u8] {
    match path.iter().rposition(|byte| *byte == b'/') {
        Some(0) | None => ROOT,
        Some(slash) => &path[..slash],
    }
}

/// Returns the beginning that the paths of all descendants share.
pub(super) fn directory_of(path: &[u8]) -> Vec<u8> {
    [path.strip_suffix(b"/").unwrap_or(path), b"/"].concat()
}

/// Converts the path of a node, or names of it.
pub(super) fn as_text(path: &[u8]) -> &str {
    std::str::from_utf8(path).expect("the path of a node is UTF-8")
}

/// Returns `bytes` as a key, without an allocation if it equals `like`.
pub(super) fn shared(bytes: &[u8], like: &Key) -> Key {
    if bytes == like.as_bytes() {
        like.clone()
    } else {
        Key::copy_from(bytes)
    }
}

/// The bytes that replace the first slash of a path to form its key. Keys are never empty, so with the empty
/// prefix the root has the key `/`.
#[derive(Clone)]
pub(super) struct Prefix(Key);

impl Prefix {
    pub fn new(prefix: &[u8]) -> Prefix {
        Prefix(Key::copy_from(prefix))
    }

    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    pub fn key_of<'a>(&self, path: &'a [u8]) -> Cow<'a, [u8]> {
        match (self.as_bytes(), path.strip_prefix(ROOT).unwrap_or(path)) {
            (ROOT, _) | ([], []) => path.into(),
            ([], names) => names.into(),
            (prefix, names) => [prefix, names].concat().into(),
        }
    }

    /// Returns the path of a key, unless the key is hidden from the tree.
    pub fn path_of<'a>(&self, key: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        let names = key.strip_prefix(self.as_bytes())?;
        let path: Cow<'_, [u8]> = match self.as_bytes().len() {
            0 if key == ROOT => key.into(),
            0 => [ROOT, names].concat().into(),
            length => key[length - 1..].into(),
        };
        self.allows(&path).then_some(path)
    }

    /// Returns whether a node can have this path.
    pub fn allows(&self, path: &[u8]) -> bool {
        // No other valid prefix maps a valid path to a reserved key.
        let is_reserved = self.as_bytes() == ROOT && is_reserved(path);
        !is_reserved && std::str::from_utf8(path).is_ok_and(is_valid_path)
    }

    /// Returns the keys of a node's descendants as etcd's `(key, range_end)`.
    pub fn keys_below(&self, path: &[u8]) -> (Vec<u8>, Bytes) {
        let start = [self.as_bytes(), &directory_of(path)[1..]].concat();
        let end = prefix_range_end(&start);
        (start, end)
    }
}
