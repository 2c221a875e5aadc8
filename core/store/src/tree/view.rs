//! Reads of the tree for the server itself. They check no rights.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::acl::READ;
use super::path::{as_text, is_valid_path};
use super::{Acl, Create, EventsLost, Node, NodeKind, Op, Session, Stat, Tree, TreeCommand, TreeEvent};
use crate::key::{Key, KeyRange};
use crate::lease::Lease;
use crate::record::Record;
use crate::state::State;

/// Stands for the number of a sequential node before it is known.
const UNKNOWN_NUMBER: &str = "##########";

/// The tree of one [`State`].
#[derive(Clone, Copy)]
pub struct TreeView<'a> {
    pub(super) state: &'a State,
    pub(super) tree: &'a Tree,
}

impl State {
    /// Returns the tree, once it is completely enabled.
    pub fn tree(&self) -> Option<TreeView<'_>> {
        let tree = self.tree.as_deref().filter(|tree| tree.cursor.is_none())?;
        Some(TreeView { state: self, tree })
    }

    /// Returns the prefix of the tree's keys, as soon as enabling has begun.
    pub fn tree_prefix(&self) -> Option<&[u8]> {
        self.tree.as_ref().map(|tree| tree.prefix.as_bytes())
    }
}

impl<'a> TreeView<'a> {
    /// Returns the current zxid. It grows with the revision, and an import can raise it without one.
    pub fn zxid(self) -> i64 {
        self.state.revision + self.tree.zxid_offset
    }

    /// Returns the number of nodes, including the implied and built-in ones.
    pub fn node_count(self) -> usize {
        self.tree.nodes.len()
    }

    /// Returns the number of nodes that belong to sessions. The call visits every lease.
    pub fn ephemeral_count(self) -> usize {
        let sessions = self.state.leases().filter(|lease| lease.session().is_some());
        sessions.map(Lease::key_count).sum()
    }

    /// Returns the number of open sessions.
    pub fn session_count(self) -> usize {
        self.state.session_count
    }

    /// Returns a session, if it is open.
    pub fn session(self, id: i64) -> Option<&'a Session> {
        self.state.lease(id)?.session()
    }

    /// Returns the events of all later revisions, in order.
    ///
    /// # Errors
    /// [`EventsLost`] if some of them may be missing.
    pub fn events_after(
        self,
        revision: i64,
    ) -> Result<impl Iterator<Item = &'a TreeEvent> + Clone, EventsLost> {
        self.tree.events.after(revision)
    }

    /// Returns whether one of these consecutive operations could hide protected keys by the ACL of a folder above them.
    /// That ACL decides who may list them, and a new key gets a copy of it.
    pub fn hides_protected<'b>(self, mut ops: impl Iterator<Item = &'b Op>) -> bool {
        if self.state.protections.is_none() && !self.state.has_frozen_keys {
            return false;
        }
        let is_above_protected = |path: &str| {
            is_valid_path(path) && {
                let (start, end) = self.tree.prefix.keys_below(path.as_bytes());
                self.state.check_unprotected(KeyRange::new(&start, &end)).is_err()
            }
        };
        let mut deleted = BTreeSet::new();
        ops.any(|op| match op {
            // Programs set the ACL of their root at each start.
            Op::SetAcl { path, acl, .. } => {
                is_above_protected(path)
                    && (deleted.contains(path)
                        || self.tree.get(path.as_bytes()).is_none_or(|node| node.acl != *acl))
            }
            // Clients create the ancestors of their nodes, and expect `NodeExists`.
            Op::Create(Create {
                path,
                acl,
                sequential: false,
                ..
            }) => {
                !acl.allows(&[], READ)
                    && is_above_protected(path)
                    && (deleted.contains(path) || self.tree.get(path.as_bytes()).is_none())
            }
            Op::Delete { path, .. } => {
                deleted.insert(path);
                false
            }
            _ => false,
        })
    }

    /// Returns a node and its descendants in the order of their paths, without those up to `after`.
    pub fn subtree(self, path: &str, after: Option<&str>) -> impl Iterator<Item = NodeView<'a>> + use<'a> {
        let (path, after) = (path.as_bytes(), after.unwrap_or_default().as_bytes());
        let top = self.tree.nodes.get(path).filter(|_| path > after);
        let below = self.tree.descendants(path, after);
        let below = below.filter_map(move |path| self.tree.nodes.get(path.as_bytes()));
        let nodes = top.into_iter().chain(below);
        nodes.map(move |(path, node)| NodeView {
            view: self,
            path,
            node,
        })
    }

    /// Returns the values of a command that schemas must validate, each with its index for
    /// [`PutViolation::put`](crate::PutViolation::put) and its key. The key of a sequential node ends with
    /// `##########`. New directories are omitted, because they get no key if a schema applies.
    pub fn values(self, command: &TreeCommand) -> Vec<(u32, Bytes, Bytes)> {
        let value = |index, path: &str, data: &Option<Bytes>| {
            let key = self.tree.prefix.key_of(path.as_bytes()).into_owned();
            (index, Bytes::from(key), data.clone().unwrap_or_default())
        };
        let of_op = |(index, op): (u32, &Op)| match op {
            Op::Create(create) if create.kind.is_directory(create.data.as_deref()) => None,
            Op::Create(create) => {
                let number = if create.sequential { UNKNOWN_NUMBER } else { "" };
                Some(value(index, &format!("{}{number}", create.path), &create.data))
            }
            Op::SetData { path, data, .. } => Some(value(index, path, data)),
            Op::Delete { .. } | Op::SetAcl { .. } | Op::Check { .. } => None,
        };
        match command {
            TreeCommand::Write(write) => (0..).zip(&write.ops).filter_map(of_op).collect(),
            TreeCommand::Import(import) => (0..)
                .zip(&import.nodes)
                .filter(|(_, node)| !NodeKind::Persistent.is_directory(node.data.as_deref()))
                .map(|(index, node)| value(index, &node.path, &node.data))
                .collect(),
            _ => Vec::new(),
        }
    }

    pub(super) fn data_of(self, path: &[u8], node: &Node) -> Option<&'a [u8]> {
        match node.data_length {
            0 => (!node.is_null).then_some(b""),
            _ => self.state.get(&self.tree.prefix.key_of(path)).map(Record::value),
        }
    }
}

/// One node of a [`TreeView`].
#[derive(Clone, Copy)]
pub struct NodeView<'a> {
    view: TreeView<'a>,
    path: &'a Key,
    node: &'a Node,
}

impl<'a> NodeView<'a> {
    /// Returns the path.
    pub fn path(&self) -> &'a str {
        as_text(self.path.as_bytes())
    }

    /// Returns the data, or `None` for ZooKeeper's null. A node without a key has empty data.
    pub fn data(&self) -> Option<&'a [u8]> {
        self.view.data_of(self.path.as_bytes(), self.node)
    }

    /// Returns the `Stat`.
    pub fn stat(&self) -> Stat {
        self.node.stat()
    }

    /// Returns the ACL.
    pub fn acl(&self) -> &'a Acl {
        &self.node.acl
    }

    /// Returns the kind.
    pub fn kind(&self) -> NodeKind {
        self.node.kind
    }

    /// Returns whether the node has a key or is pinned. Otherwise it is implied or built in.
    pub fn is_explicit(&self) -> bool {
        self.node.is_explicit()
    }

    /// Returns whether an import wrote the node, and no client has changed it or its list of children since.
    pub fn is_imported(&self) -> bool {
        self.node.is_imported
    }
}
