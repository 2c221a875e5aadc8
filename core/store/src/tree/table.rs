//! The table of nodes, and the steps that all changes of the tree consist of.

use bytes::Bytes;

use super::acl::AclPool;
use super::deleted::DeletedAcls;
use super::events::EventLog;
use super::nodes::Nodes;
use super::path::{BUILT_IN, Prefix, directory_of, parent_of};
use super::{Acl, EventKind, Node, TreeEvent};
use crate::key::{Key, prefix_range_end};
use crate::map::Map;

/// Overhead per node in [`State::size_bytes`](crate::State::size_bytes).
const NODE_COST_BYTES: usize = 128;

/// The tree. Cloning is O(1).
#[derive(Clone)]
pub(crate) struct Tree {
    pub(super) prefix: Prefix,
    pub(super) zxid_offset: i64,
    /// While the tree is being enabled, the keys from this one onwards have no nodes yet.
    pub(super) cursor: Option<Bytes>,
    /// A change of a draft must keep the ACL, and must update `reapable` if it changes the kind.
    pub nodes: Nodes,
    /// The paths of the container and TTL nodes.
    pub(super) reapable: Map<Key, ()>,
    pub(super) acls: AclPool,
    pub deleted: DeletedAcls,
    pub events: EventLog,
    pub size_bytes: u64,
}

/// The revision, time and source of a change.
#[derive(Clone, Copy)]
pub(super) struct Stamp {
    pub revision: i64,
    pub zxid: i64,
    pub time_unix_ms: i64,
    pub source: Source,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// A request of a session, or the reaping of a node.
    Nodes,
    /// A command that writes keys and does not know the tree.
    Keys,
    Rollback,
    Import,
}

impl Tree {
    pub(super) fn stamp(&self, revision: i64, time_unix_ms: i64, source: Source) -> Stamp {
        Stamp {
            revision,
            zxid: revision + self.zxid_offset,
            time_unix_ms,
            source,
        }
    }

    /// Undoes the changes since `earlier` was cloned.
    pub(super) fn revert_to(&mut self, earlier: Tree) {
        let mut nodes = std::mem::take(&mut self.nodes);
        nodes.revert_to(earlier.nodes);
        *self = Tree { nodes, ..earlier };
    }

    pub(super) fn get(&self, path: &[u8]) -> Option<&Node> {
        self.nodes.get(path).map(|(_, node)| node)
    }

    /// Returns the shared path of a node and a copy to change.
    pub(super) fn copy(&self, path: &[u8]) -> Option<(Key, Node)> {
        self.nodes.draft(path).map(|draft| (draft.path, draft.node))
    }

    /// Returns the paths of a node's descendants that are greater than `after`.
    pub(super) fn descendants<'a>(
        &'a self,
        path: &[u8],
        after: &[u8],
    ) -> impl ExactSizeIterator<Item = &'a Key> + use<'a> {
        let directory = directory_of(path);
        self.nodes
            .paths_between(after.max(&directory), &prefix_range_end(&directory))
    }

    /// Stores a node, without an event and without a change of its parent.
    pub(super) fn store(&mut self, path: &Key, mut node: Node) {
        let is_reapable = node.kind.is_reapable();
        node.acl = self.acls.acquire(&node.acl);
        self.size_bytes += cost_bytes(path, &node);
        if let Some(replaced) = self.nodes.insert(path, node) {
            self.release(path, &replaced);
        }
        if is_reapable {
            self.reapable.insert(path.clone(), ());
        }
    }

    fn release(&mut self, path: &Key, node: &Node) {
        self.acls.release(&node.acl);
        self.size_bytes -= cost_bytes(path, node);
        if node.kind.is_reapable() {
            self.reapable.remove(path);
        }
    }

    /// Implies a node and its ancestors if they are missing. The path is valid, which bounds the recursion.
    pub(super) fn imply(&mut self, path: &[u8], at: &Stamp) {
        if !self.nodes.contains(path) {
            let node = self.derive(path, at);
            self.add(&Key::copy_from(path), node, at);
        }
    }

    /// Implies the parent of a new node for which nobody has given an ACL, and returns that node. It inherits
    /// the ACL of its parent, because an open one would expose a part of a protected subtree.
    pub(super) fn derive(&mut self, path: &[u8], at: &Stamp) -> Node {
        self.imply(parent_of(path), at);
        let parent = self.get(parent_of(path)).expect("the parent was implied");
        let former = self.deleted.get(path).filter(|_| at.source == Source::Rollback);
        Node {
            acl: former.unwrap_or(&parent.acl).clone(),
            ..Node::new(at.zxid, at.time_unix_ms)
        }
    }

    /// Adds a new node whose parent exists.
    pub(super) fn add(&mut self, path: &Key, node: Node, at: &Stamp) {
        self.emit(EventKind::Created, path.clone(), node.acl.clone(), at);
        self.store(path, node);
        self.update_parent(path.as_bytes(), 1, at);
    }

    /// Stores a node whose data has changed.
    pub(super) fn change(&mut self, path: &Key, node: Node, at: &Stamp) {
        self.emit(EventKind::DataChanged, path.clone(), node.acl.clone(), at);
        self.store(path, node);
    }

    /// Removes a node that has no children. Its parent may then need [`Tree::prune`].
    pub(super) fn remove(&mut self, path: &Key, at: &Stamp) {
        let node = self.nodes.remove(path).expect("the node was looked up");
        self.release(path, &node);
        self.emit(EventKind::Deleted, path.clone(), node.acl.clone(), at);
        let is_parent_open = self.update_parent(path.as_bytes(), -1, at).is_open();
        // A rollback restores no ephemeral node, and an open ACL below an open one is inherited.
        if node.kind.lease() == 0 {
            if node.acl.is_open() && is_parent_open {
                self.deleted.remove(path);
            } else {
                self.deleted.insert(path.clone(), node.acl.clone());
            }
        }
    }

    /// Removes a node if nothing implies it any more, and likewise its ancestors.
    fn prune(&mut self, mut path: &[u8], at: &Stamp) {
        while let Some((shared, node)) = self.nodes.get(path)
            && !node.is_explicit()
            && !is_needed(path, node)
        {
            self.remove(&shared.clone(), at);
            path = parent_of(path);
        }
    }

    /// Handles the deletion of a node's key or pin. A node that stays keeps the ACL that guards its children.
    pub(super) fn remove_key(&mut self, path: &Key, mut node: Node, at: &Stamp) {
        if is_needed(path.as_bytes(), &node) {
            node.set_record(None);
            node.count_change(at);
            self.change(path, node, at);
        } else {
            self.remove(path, at);
            self.prune(parent_of(path.as_bytes()), at);
        }
    }

    /// Counts a new or deleted child, and returns the ACL of its parent.
    fn update_parent(&mut self, child: &[u8], added: i32, at: &Stamp) -> Acl {
        let mut draft = self.nodes.draft(parent_of(child)).expect("a node has a parent");
        let parent = &mut draft.node;
        parent.children += added;
        // The source of an import has counted the child already.
        if !(at.source == Source::Import && parent.is_imported) {
            parent.pzxid = parent.pzxid.max(at.zxid);
            parent.creations = parent.creations.wrapping_add(added.max(0));
        }
        // A rollback or a restore brings sequential nodes back as keys. Their names must not be issued again.
        if matches!(at.source, Source::Keys | Source::Rollback)
            && added > 0
            && let Some(number) = sequence_number(child)
        {
            parent.creations = parent.creations.max(number + 1);
        }
        parent.is_imported &= at.source == Source::Import;
        let (path, acl) = (draft.path.clone(), parent.acl.clone());
        self.nodes.put_back(draft);
        self.emit(EventKind::ChildrenChanged, path, acl.clone(), at);
        acl
    }

    pub(super) fn emit(&mut self, kind: EventKind, path: Key, acl: Acl, at: &Stamp) {
        if self.cursor.is_none() {
            let event = TreeEvent {
                zxid: at.zxid,
                kind,
                path,
                acl,
            };
            self.events.push(at.revision, event);
        }
    }
}

/// Returns whether a node exists even without a key or a pin.
pub(super) fn is_needed(path: &[u8], node: &Node) -> bool {
    node.children > 0 || BUILT_IN.contains(&path)
}

/// Paths and ACLs count for each node even if they are shared, because a snapshot repeats them.
fn cost_bytes(path: &Key, node: &Node) -> u64 {
    (NODE_COST_BYTES + path.as_bytes().len() + node.acl.size_bytes()) as u64
}

/// Parses the last ten digits of a path. Without a leading zero they are more likely a timestamp, which would
/// bring the counter close to its overflow.
fn sequence_number(path: &[u8]) -> Option<i32> {
    let digits: &[u8; 10] = path.last_chunk()?;
    std::str::from_utf8(digits)
        .ok()
        .filter(|text| text.starts_with('0'))?
        .parse()
        .ok()
}
