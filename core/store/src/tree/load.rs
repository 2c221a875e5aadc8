//! Rebuilds the tree from a snapshot and checks it against the keys.

use bytes::Bytes;

use super::acl::AclPool;
use super::deleted::DeletedAcls;
use super::events::EventLog;
use super::import::MAX_SOURCE_ZXID;
use super::node::next_version;
use super::nodes::Nodes;
use super::path::{BUILT_IN, Prefix, ROOT, parent_of, shared};
use super::table::{Source, is_needed};
use super::{Node, Tree, is_valid_prefix};
use crate::key::Key;
use crate::loader::LoadError;
use crate::map::Map;
use crate::record::{Record, RecordMap};

/// The settings of a tree in a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeHeader {
    /// [`State::tree_prefix`](crate::State::tree_prefix).
    pub prefix: Bytes,
    /// The difference between zxids and revisions.
    pub zxid_offset: i64,
    /// The key at which enabling continues, unless it is complete.
    pub cursor: Option<Bytes>,
}

/// A decoded node, whose path borrows from the input. The loader derives the number of its children.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeItem<'a> {
    pub(crate) path: &'a [u8],
    pub(crate) node: Node,
}

fn check(condition: bool, path: &[u8], fault: &'static str) -> Result<(), LoadError> {
    if condition {
        return Ok(());
    }
    let path = String::from_utf8_lossy(path).into_owned();
    Err(LoadError::Node { path, fault })
}

impl Node {
    /// As [`Node::set_record`], but a valid pinned node stays as it is while it has no key.
    fn match_record(&mut self, record: Option<&Record>) {
        let is_validly_pinned =
            self.is_pinned && !self.is_key && self.data_length == 0 && self.kind.lease() == 0;
        if record.is_some() || !is_validly_pinned {
            self.set_record(record);
        }
    }
}

impl Tree {
    pub fn header(&self) -> TreeHeader {
        TreeHeader {
            prefix: Bytes::copy_from_slice(self.prefix.as_bytes()),
            zxid_offset: self.zxid_offset,
            cursor: self.cursor.clone(),
        }
    }

    /// Returns a tree that lacks even the root, and whose events begin after `revision`.
    pub(super) fn without_nodes(header: TreeHeader, revision: i64) -> Tree {
        Tree {
            prefix: Prefix::new(&header.prefix),
            zxid_offset: header.zxid_offset,
            cursor: header.cursor,
            nodes: Nodes::default(),
            reapable: Map::default(),
            acls: AclPool::default(),
            deleted: DeletedAcls::default(),
            events: EventLog::starting_after(revision),
            size_bytes: 0,
        }
    }

    pub fn load_header(header: TreeHeader, revision: i64) -> Result<Tree, LoadError> {
        let is_valid = is_valid_prefix(&header.prefix) && (0..=MAX_SOURCE_ZXID).contains(&header.zxid_offset);
        check(is_valid, ROOT, "the prefix or the zxid offset is invalid")?;
        Ok(Tree::without_nodes(header, revision))
    }

    pub fn load_node(&mut self, live: &RecordMap, item: NodeItem<'_>) -> Result<(), LoadError> {
        let NodeItem { path, node } = item;
        check(self.prefix.allows(path), path, "the path is invalid")?;
        check(!self.nodes.contains(path), path, "it is duplicated")?;
        let key = self.prefix.key_of(path);
        let record = live.get(&*key).filter(|_| self.covers(&key));
        let mut expected = node.clone();
        expected.match_record(record);
        expected.is_null = node.is_null && node.data_length == 0;
        check(node == expected, path, "it does not match its key")?;
        if path != ROOT {
            let Some(mut parent) = self.nodes.draft(parent_of(path)) else {
                return check(false, path, "its parent is missing");
            };
            parent.node.children += 1;
            self.nodes.put_back(parent);
        }
        let path = record.map_or_else(|| Key::copy_from(path), |record| shared(path, &record.to_key()));
        self.store(&path, node);
        Ok(())
    }

    /// See [`StateLoader::derive_nodes`](crate::StateLoader::derive_nodes).
    pub fn derive_nodes(&mut self, live: &RecordMap, time_unix_ms: i64) {
        let mut derived = Tree::new(self.prefix.as_bytes());
        derived.zxid_offset = self.zxid_offset;
        derived.events = self.events.clone();
        derived.deleted = self.deleted.clone();
        for record in live.iter() {
            derived.put_key(record, time_unix_ms, Source::Keys);
        }
        derived.cursor = None;
        *self = derived;
    }

    /// See [`StateLoader::outdated_node`](crate::StateLoader::outdated_node).
    pub fn merge_node(&mut self, live: &RecordMap, item: NodeItem<'_>, saved_revision: i64) {
        let NodeItem { path, mut node } = item;
        if node.is_pinned && self.prefix.allows(path) {
            self.imply(path, &self.stamp(saved_revision, node.ctime, Source::Nodes));
        }
        let Some((shared, derived)) = self.copy(path) else {
            return;
        };
        let record = live.get(&*self.prefix.key_of(path));
        let is_changed = record.map_or(node.is_key, |record| record.mod_revision() > saved_revision);
        let is_null = node.is_null && !is_changed;
        node.match_record(record);
        node.is_null = is_null;
        if is_changed {
            node.version = next_version(node.version).max(derived.version);
            node.mzxid = node.mzxid.max(derived.mzxid);
            node.mtime = node.mtime.max(derived.mtime);
        }
        node.children = derived.children;
        node.creations = node.creations.max(derived.creations);
        node.pzxid = node.pzxid.max(derived.pzxid);
        node.is_imported = false;
        self.store(&shared, node);
    }

    /// Checks that no node is missing or superfluous.
    pub fn check_loaded(&self, live: &RecordMap) -> Result<(), LoadError> {
        let keys = live.iter().map(Record::key).filter(|key| self.covers(key));
        let paths = keys.filter_map(|key| self.prefix.path_of(key));
        for path in paths.chain(BUILT_IN.map(Into::into)) {
            check(self.nodes.contains(&path), &path, "it is missing")?;
        }
        self.nodes.iter().try_for_each(|(path, node)| {
            let path = path.as_bytes();
            check(
                node.is_explicit() || is_needed(path, node),
                path,
                "it has neither a key nor children",
            )
        })
    }
}
