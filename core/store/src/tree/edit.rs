//! Changes that begin in the tree and end as writes of keys.
//!
//! A command may change a node many times, but a revision writes a key only once. The command therefore
//! changes the tree step by step and collects the last value of each key, which is written at the end.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::path::shared;
use super::table::{Source, Stamp};
use super::{Node, Tree};
use crate::key::Key;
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
            tree: Arc::make_mut(&mut tree),
            state: self,
            writes: BTreeMap::new(),
        };
        let (result, writes) = (change(&mut edit), edit.writes);
        if result.is_ok() {
            Writer::new(self, by).write_all(writes);
        }
        self.tree = Some(tree);
        result
    }
}

impl Edit<'_> {
    /// Returns whether the command creates a revision.
    pub fn has_writes(&self) -> bool {
        !self.writes.is_empty()
    }

    /// Gives a node's key this data. The caller stores the node.
    pub fn put(&mut self, path: &Key, node: &mut Node, data: Option<&Bytes>) {
        node.set_data(data.map(Bytes::as_ref));
        let value = data.cloned().unwrap_or_default();
        self.writes
            .insert(self.key_of(path), Some((value, node.kind.lease())));
    }

    /// Writes an existing key again as it is, so that a change of its node has a revision.
    pub fn touch(&mut self, path: &Key) {
        let key = self.key_of(path);
        if let Some(live) = self.state.live.get(&key) {
            let unchanged = || Some((live.value_bytes(), live.lease()));
            self.writes.entry(key).or_insert_with(unchanged);
        }
    }

    /// Deletes a node's key, if it has one.
    pub fn delete(&mut self, path: &Key) {
        let key = self.key_of(path);
        if self.state.live.contains_key(&key) {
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
            None => self.state.live.get(&key).map(Record::value),
        }
    }

    fn key_of(&self, path: &Key) -> Key {
        shared(&self.tree.prefix.key_of(path.as_bytes()), path)
    }
}
