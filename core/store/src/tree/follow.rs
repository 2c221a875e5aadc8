//! Derives nodes from keys: from the existing ones when the tree is enabled, and then from each write.

use bytes::Bytes;

use super::acl::READ;
use super::events::EventLog;
use super::path::{BUILT_IN, CONFIG, parent_of, shared};
use super::table::Source;
use super::{Acl, AclEntry, EventKind, Node, Tree, TreeError, TreeHeader};
use crate::key::{Key, KeyRange, prefix_range_end};
use crate::record::Record;
use crate::state::State;

impl State {
    /// Runs [`TreeCommand::Enable`](super::TreeCommand::Enable).
    pub(super) fn enable_tree(
        &mut self,
        prefix: &[u8],
        limit: u32,
        time_unix_ms: i64,
    ) -> Result<(), TreeError> {
        let tree = self.tree.get_or_insert_with(|| Box::new(Tree::new(prefix)));
        if tree.prefix.as_bytes() != prefix {
            return Err(TreeError::OtherPrefix);
        }
        let Some(cursor) = tree.cursor.clone() else {
            return Ok(());
        };
        let (end, nodes_before) = (prefix_range_end(prefix), tree.nodes.len());
        for (examined, record) in self.live.records(KeyRange::new(&cursor, &end)).enumerate() {
            if examined + tree.nodes.len() - nodes_before >= limit as usize {
                tree.cursor = Some(record.key_bytes());
                return Ok(());
            }
            tree.put_key(record, time_unix_ms, Source::Keys);
        }
        tree.cursor = None;
        tree.events = EventLog::starting_after(self.revision);
        Ok(())
    }
}

impl Tree {
    /// Returns a tree that has only the built-in nodes and covers no key yet.
    pub(super) fn new(prefix: &[u8]) -> Tree {
        let prefix = Bytes::copy_from_slice(prefix);
        let header = TreeHeader {
            cursor: Some(prefix.clone()),
            prefix,
            zxid_offset: 0,
        };
        let mut tree = Tree::without_nodes(header, 0);
        for path in BUILT_IN {
            let mut node = Node::new(0, 0);
            node.children = BUILT_IN[1..]
                .iter()
                .filter(|child| parent_of(child) == path)
                .count() as i32;
            if path == CONFIG {
                node.acl = Acl::from_iter([AclEntry::for_anyone(READ)]);
                node.aversion = -1;
            }
            tree.store(&Key::copy_from(path), node);
        }
        tree
    }

    /// Returns whether enabling has passed a key.
    pub(super) fn covers(&self, key: &[u8]) -> bool {
        self.cursor.as_ref().is_none_or(|cursor| key < &cursor[..])
    }

    /// Follows a new record, unless it is a tombstone.
    pub fn follow_put(&mut self, record: &Record, time_unix_ms: i64, source: Source) {
        if !record.is_tombstone() && self.covers(record.key()) {
            self.put_key(record, time_unix_ms, source);
        }
    }

    /// Follows the deletion of live records, which are in key order.
    pub fn follow_deletes(&mut self, live: &[Record], revision: i64, time_unix_ms: i64) {
        let at = self.stamp(revision, time_unix_ms, Source::Keys);
        // Children go first. Otherwise their parent would report a change before its deletion.
        for record in live.iter().rev() {
            if self.covers(record.key())
                && let Some(path) = self.prefix.path_of(record.key())
            {
                let (path, node) = self.copy(&path).expect("a key has a node");
                self.remove_key(&path, node, &at);
            }
        }
    }

    pub(super) fn put_key(&mut self, record: &Record, time_unix_ms: i64, source: Source) {
        let Some(path) = self.prefix.path_of(record.key()) else {
            return;
        };
        let changed = self.stamp(record.mod_revision(), time_unix_ms, source);
        if let Some(mut draft) = self.nodes.draft(&path) {
            let node = &mut draft.node;
            let was_reapable = node.kind.is_reapable();
            node.set_record(Some(record));
            node.count_change(&changed);
            if was_reapable && !node.kind.is_reapable() {
                self.reapable.remove(&draft.path);
            }
            self.emit(
                EventKind::DataChanged,
                draft.path.clone(),
                node.acl.clone(),
                &changed,
            );
            self.nodes.put_back(draft);
        } else {
            let created = self.stamp(record.create_revision(), time_unix_ms, source);
            let mut node = self.derive(&path, &created);
            node.set_record(Some(record));
            node.mzxid = changed.zxid;
            node.version = i32::try_from(record.version() - 1).unwrap_or(i32::MAX);
            self.add(&shared(&path, &record.to_key()), node, &created);
        }
    }
}
