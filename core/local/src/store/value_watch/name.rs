//! The keys on which the value of a [watched](super::ValueWatch) name depends.

use cfgstore_client::environment::Name;
use cfgstore_client::paths::path;
use cfgstore_client::{Error, ErrorKind, Result, WatchedKeys, cause};
use cfgstore_common::prefix_range_end;
use cfgstore_mirror::{GenerationId, Snapshot};

use crate::Store;

/// A key, a path into a key, or the prefix of a tree if it ends in a slash.
pub(super) struct WatchedName {
    name: Vec<u8>,
    /// The full keys and prefixes, each once.
    keys: Vec<WatchedKeys>,
    /// Whether the name may be an environment's variable, which can refer to the others.
    pub may_be_variable: bool,
}

/// The state of a name's keys in one generation of the mirror.
#[derive(Clone)]
pub(super) struct KeyStamps {
    generation: GenerationId,
    /// The ids of the mirror and of its store.
    source: (u64, u64),
    /// A digest for each of the keys, or `None` if the mirror lacks them.
    digests: Vec<Option<u64>>,
}

impl WatchedName {
    pub fn new(store: &Store, name: &[u8]) -> Result<WatchedName> {
        if name.is_empty() {
            let message =
                cause!("the name is empty").hint("name a key, a path, or a prefix that ends in a slash");
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        let is_tree = name.ends_with(b"/");
        let mut keys = Vec::new();
        let mut may_be_variable = false;
        for layer in store.shared.layers() {
            let in_layer = |key: &[u8], is_prefix| WatchedKeys {
                start: [layer.bytes(), key].concat().into(),
                is_prefix,
            };
            let own = in_layer(name, is_tree);
            if let Some((environment, _variable)) = Name::of_key(&own.start) {
                may_be_variable = true;
                keys.push(WatchedKeys {
                    start: environment.folder().into(),
                    is_prefix: true,
                });
            }
            keys.push(own);
            // The keys of a tree can be fields of such a document only in another layer.
            if !is_tree || store.shared.layered.is_some() {
                keys.extend(path::documents(name).map(|(key, _path)| in_layer(key, false)));
            }
        }
        keys.sort();
        keys.dedup();
        Ok(WatchedName {
            name: name.to_vec(),
            keys,
            may_be_variable,
        })
    }

    pub fn bytes(&self) -> &[u8] {
        &self.name
    }

    pub fn is_tree(&self) -> bool {
        self.name.ends_with(b"/")
    }

    pub fn keys(&self) -> &[WatchedKeys] {
        &self.keys
    }

    /// Returns the state of the keys, without reading a value. If the mirror says that no key of a prefix has changed
    /// since the `earlier` stamps, it does not look at those keys either.
    pub fn stamps(&self, snapshot: &Snapshot, earlier: Option<&KeyStamps>) -> KeyStamps {
        let changed = snapshot.changed();
        let digest = |(index, WatchedKeys { start, is_prefix }): (usize, &WatchedKeys)| {
            let is_covered = snapshot.lists_prefix(start) || (!*is_prefix && snapshot.covers(start));
            if !is_covered {
                return None;
            }
            if !*is_prefix {
                return snapshot.digest(start, &[start, &b"\0"[..]].concat()).ok();
            }
            if let Some(earlier) = earlier
                && earlier.digests[index].is_some()
                && let Some(mut keys) = changed.keys_since(earlier.generation)
                && !keys.any(|key| key.starts_with(start))
            {
                return earlier.digests[index];
            }
            snapshot.digest(start, &prefix_range_end(start)).ok()
        };
        KeyStamps {
            generation: changed.generation_id(),
            source: (snapshot.mirror_id(), snapshot.cluster_id()),
            digests: self.keys.iter().enumerate().map(digest).collect(),
        }
    }
}

impl KeyStamps {
    pub fn is_of(&self, snapshot: &Snapshot) -> bool {
        self.generation == snapshot.changed().generation_id()
    }

    /// Returns whether none of the keys that the mirror has differs.
    pub fn equals(&self, other: &KeyStamps) -> bool {
        self.source == other.source && self.digests == other.digests
    }

    pub fn has_all_keys(&self) -> bool {
        self.digests.iter().all(Option::is_some)
    }
}
