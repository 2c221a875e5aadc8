//! The commands of the tree and their results.

use std::sync::Arc;

use bytes::Bytes;

use super::{Acl, Id, NodeKind, Session, Stat, TreeError};
use crate::command::Command;

/// The expected version that matches every version.
pub const ANY_VERSION: i32 = -1;

/// A change of the tree or of its sessions. Every command except `Write` needs the root role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TreeCommand {
    /// Creates the tree, or adds the next slice of the existing keys to it. Repeat the command until
    /// [`State::tree`](crate::State::tree) returns the tree. Further repetitions have no effect.
    Enable {
        /// Replaces the first slash of a path to form its key; see
        /// [`is_valid_prefix`](super::is_valid_prefix).
        prefix: Bytes,
        /// The size of the slice: the keys that it examines plus the nodes that it creates.
        limit: u32,
    },
    /// Creates a session and its lease. The outcome is that of a lease grant.
    SessionOpen {
        /// The id of both; not 0.
        id: i64,
        /// The session.
        session: Session,
    },
    /// Gives a session a new owner. Later commands of the former owner fail.
    SessionMove {
        /// The session.
        id: i64,
        /// The new [`Session::owner`].
        owner: u64,
    },
    /// Ends a session and deletes its ephemeral nodes. The outcome is that of a lease revocation.
    SessionClose {
        /// The session.
        id: i64,
        /// The [`Session::owner`] that sends the command.
        owner: u64,
    },
    /// Runs a client's request.
    Write(TreeWrite),
    /// Deletes those of the given container and TTL nodes that are still due.
    Reap {
        /// The paths from [`TreeView::reap_candidates`](super::TreeView::reap_candidates).
        paths: Vec<String>,
    },
    /// Copies nodes from a ZooKeeper ensemble.
    Import(Import),
}

impl From<TreeCommand> for Command {
    fn from(command: TreeCommand) -> Command {
        Command::Tree(Box::new(command))
    }
}

impl Command {
    /// Returns the operations of a [`TreeCommand::Write`]. Other commands have no operations.
    pub fn tree_ops(&self) -> &[Op] {
        if let Command::Tree(command) = self
            && let TreeCommand::Write(write) = &**command
        {
            return &write.ops;
        }
        &[]
    }
}

impl TreeCommand {
    /// See [`Command::grows`]. Opening a session does not count, because a client needs one to read and to
    /// free space. [`MAX_SESSIONS`](super::MAX_SESSIONS) bounds them instead.
    pub(crate) fn grows(&self) -> bool {
        let grows = |op: &Op| !matches!(op, Op::Delete { .. } | Op::Check { .. });
        match self {
            TreeCommand::Enable { .. } => true,
            TreeCommand::Write(write) => write.ops.iter().any(grows),
            TreeCommand::Import(import) => !import.nodes.is_empty(),
            TreeCommand::SessionOpen { .. }
            | TreeCommand::SessionMove { .. }
            | TreeCommand::SessionClose { .. }
            | TreeCommand::Reap { .. } => false,
        }
    }

    /// See [`Command::has_puts`]. Every write counts, so that a change of the schemas refuses all pipelined
    /// writes of a client and none of them overtakes another.
    pub(crate) fn has_puts(&self) -> bool {
        matches!(self, TreeCommand::Write(_) | TreeCommand::Import(_))
    }
}

/// A single request or a multi. Either all operations take effect, at one revision, or none does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TreeWrite {
    /// The session.
    pub session: i64,
    /// The [`Session::owner`] that sends the command.
    pub owner: u64,
    /// The identities that the server has verified, at most [`MAX_IDS`](super::MAX_IDS).
    pub ids: Arc<[Id]>,
    /// The operations. Each one sees the effects of those before it.
    pub ops: Vec<Op>,
}

/// One operation, as the client sent it. The store validates paths and ACLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Creates a node.
    Create(Create),
    /// Deletes a node that has no children.
    Delete {
        /// The node.
        path: String,
        /// The expected [`Stat::version`], or [`ANY_VERSION`].
        version: i32,
    },
    /// Replaces the data of a node.
    SetData {
        /// The node.
        path: String,
        /// The data, or ZooKeeper's null.
        data: Option<Bytes>,
        /// The expected [`Stat::version`], or [`ANY_VERSION`].
        version: i32,
    },
    /// Replaces the ACL of a node.
    SetAcl {
        /// The node.
        path: String,
        /// The ACL.
        acl: Acl,
        /// The expected [`Stat::aversion`], or [`ANY_VERSION`].
        version: i32,
    },
    /// Fails unless a node has a version.
    Check {
        /// The node.
        path: String,
        /// The expected [`Stat::version`], or [`ANY_VERSION`].
        version: i32,
    },
}

/// Creates a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Create {
    /// The path, or its beginning for a sequential node.
    pub path: String,
    /// The data, or ZooKeeper's null.
    pub data: Option<Bytes>,
    /// The ACL.
    pub acl: Acl,
    /// The kind. The owner of an ephemeral node must be the session of the request.
    pub kind: NodeKind,
    /// Whether the parent's counter is appended to the path.
    pub sequential: bool,
}

/// A batch of an import. It takes effect as a whole, or fails with
/// [`CommandError::Import`](crate::CommandError::Import).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Import {
    /// The last zxid of the source. The tree's zxid is raised above it and above those of `nodes`.
    pub source_zxid: i64,
    /// Whether to replace and remove keys that are not [imported](super::NodeView::is_imported).
    pub overwrite: bool,
    /// The nodes to remove first. A missing node is skipped, and one with children becomes implied.
    pub remove: Vec<String>,
    /// The nodes to create or replace. An identical node is skipped, and missing parents are implied.
    pub nodes: Vec<ImportedNode>,
}

/// A node of another ensemble. It becomes persistent, because ZooKeeper does not show container and TTL
/// kinds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportedNode {
    /// The path.
    pub path: String,
    /// The data, or ZooKeeper's null.
    pub data: Option<Bytes>,
    /// The ACL. Entries of unknown schemes are kept and match nobody.
    pub acl: Acl,
    /// Whether the node was imported before. If it has no key, a client has deleted it, and only
    /// [`Import::overwrite`] brings it back.
    pub must_exist: bool,
    /// The `Stat` at the source. `cversion` and `num_children` determine the counter of sequential names.
    pub stat: Stat,
}

/// The result of a [`TreeCommand`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeOutcome {
    /// The tree's zxid after the command.
    pub zxid: i64,
    /// One outcome for each operation of a write, or its first failure. Other commands have no operations.
    pub result: Result<Vec<OpOutcome>, OpFailure>,
}

/// The result of an [`Op`]. A `Stat` describes the node directly after the operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpOutcome {
    /// Result of [`Op::Create`].
    Create {
        /// The path, including the number of a sequential node.
        path: String,
        /// The new node.
        stat: Stat,
    },
    /// Result of [`Op::Delete`].
    Delete,
    /// Result of [`Op::SetData`].
    SetData(Stat),
    /// Result of [`Op::SetAcl`].
    SetAcl(Stat),
    /// Result of [`Op::Check`].
    Check,
}

/// The operation that made a write fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpFailure {
    /// Its index in [`TreeWrite::ops`].
    pub index: usize,
    /// The reason.
    pub error: TreeError,
}
