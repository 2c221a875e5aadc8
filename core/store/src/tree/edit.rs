//! Changes that begin in the tree and end as writes of keys.
//!
//! A command may change a node many times, but a revision writes a key only once. The command therefore
//! changes the tree step by step and collects the last value of each key, which is written at the end.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_common::namespace::TREE_KEY;

use super::path::shared;
use super::table::{Source, Stamp};
use super::{Node, Tree};
use crate::key::{Key, KeyRange};
use crate::record::Record;
use crate::state::State;
use crate::write::{Origin, Writer};

/// The changes of one command.
pub(super) struct Edit<'a> {
    pub tree: &'a mut Tree,
    /// The state before the command, without its tree.
    pub state: &'a State,
    pub at: Stamp,
    /// The value and lease of each key to put, and `None` for each live key to delete.
    writes: BTreeMap<Key, Option<(Bytes, i64)>>,
    /// Whether the tree has changed even if there are no writes.
    needs_revision: bool,
}

impl State {
    /// Runs `change` and writes the keys if it succeeds. If it fails, it must leave the tree as it was.
    pub(super) fn edit_tree<T, E>(
        &mut self,
        by: Origin<'_>,
        source: Source,
        change: impl FnOnce(&mut Edit<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        // While the tree is taken out, the writer does not update it a second time.
        let mut tree = self.tree.take().expect("the tree is enabled");
        let mut edit = Edit {
            at: tree.stamp(self.revision + 1, by.time_unix_ms, source),
            tree: &mut tree,
            state: self,
            writes: BTreeMap::new(),
            needs_revision: false,
        };
        let (result, mut writes) = (change(&mut edit), edit.writes);
        if edit.needs_revision && writes.is_empty() {
            writes.insert(Key::copy_from(TREE_KEY), Some((Bytes::new(), 0)));
        }
        if result.is_ok() {
            Writer::new(self, by).write_all(writes);
        }
        self.tree = Some(tree);
        result
    }
}

impl Edit<'_> {
    /// Returns whether a schema applies to a node, with a pattern that reaches into the last `tail_bytes`.
    pub fn has_schema(&self, path: &[u8], tail_bytes: usize) -> bool {
        let key = self.tree.prefix.key_of(path);
        self.state.rules.has_schema_for(&key, tail_bytes)
    }

    /// Returns whether only a publication may change a node, or it is an environment variable. ZooKeeper's errors could
    /// not say what is wrong with a variable.
    pub fn is_protected(&self, path: &[u8]) -> bool {
        let state = &self.state;
        (state.protections.is_some() || state.has_frozen_keys || state.environments.is_some()) && {
            let key = self.tree.prefix.key_of(path);
            state.check_unprotected(KeyRange::Single(&key)).is_err()
                || state.environment_of(KeyRange::Single(&key)).is_some()
        }
    }

    /// Notes the first data of a node. A directory below a schema is pinned, because no schema allows an
    /// empty value, but clients must create the ancestors of their nodes.
    pub fn set_first_data(&self, path: &[u8], node: &mut Node, data: Option<&[u8]>) {
        node.set_data(data);
        if node.kind.is_directory(data) && self.has_schema(path, usize::MAX) {
            node.pin();
        }
    }

    /// Puts the key of a node, or deletes it if the node has none. The caller stores the node.
    pub fn write_key(&mut self, path: &Key, node: &Node, data: Option<&Bytes>) {
        if node.is_key {
            let value = data.cloned().unwrap_or_default();
            self.writes
                .insert(self.key_of(path), Some((value, node.kind.lease())));
        } else {
            self.delete(path);
        }
    }

    /// Writes a node's key again as it is, if it has one, so that the history shows who changed the node.
    pub fn touch(&mut self, path: &Key) {
        self.needs_revision = true;
        let key = self.key_of(path);
        if let Some(live) = self.state.live.get(key.as_bytes()) {
            let unchanged = || Some((live.value_bytes(), live.lease()));
            self.writes.entry(key).or_insert_with(unchanged);
        }
    }

    /// Deletes a node's key, if it has one.
    pub fn delete(&mut self, path: &Key) {
        self.needs_revision = true;
        let key = self.key_of(path);
        if self.state.live.contains_key(key.as_bytes()) {
            self.writes.insert(key, None);
        } else {
            self.writes.remove(&key);
        }
    }

    /// Returns the value that a node's key has at this point of the command.
    pub fn value(&self, path: &Key) -> Option<&[u8]> {
        let key = self.key_of(path);
        match self.writes.get(&key) {
            Some(write) => write.as_ref().map(|(value, _)| &value[..]),
            None => self.state.live.get(key.as_bytes()).map(Record::value),
        }
    }

    fn key_of(&self, path: &Key) -> Key {
        shared(&self.tree.prefix.key_of(path.as_bytes()), path)
    }
}
