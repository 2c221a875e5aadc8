//! ZooKeeper's data model on top of the keys.
//!
//! A node's data is the value of a key, and a session is a lease. The *tree* is a table beside the keys with
//! the rest: each node's `Stat`, ACL and kind. It exists only after [`TreeCommand::Enable`], and from then on
//! every write of a key updates it. [`State::tree`](crate::State::tree) reads it.
//!
//! These invariants hold between commands:
//! - Every live key that forms a valid path has a node, and every node except the root has a parent.
//! - A node without a key is *built in*, *pinned*, or *implied* by its children and removed with the last
//!   one. A node is pinned if a client needs it to stay, but its empty key would bypass a schema or a role.
//! - Every event belongs to a revision. Its zxid is that revision plus an offset, which only an import
//!   raises.
//! - No command reads the events, so they need not be in snapshots.

mod acl;
mod apply;
mod command;
mod deleted;
mod edit;
mod error;
mod events;
mod follow;
mod import;
mod load;
mod node;
mod nodes;
mod ops;
mod path;
mod reader;
mod reap;
mod rights;
mod session;
mod table;
mod view;

pub use acl::{Acl, AclEntry, Id, MAX_ACL_BYTES, MAX_IDS};
pub use command::{
    ANY_VERSION, Create, Import, ImportedNode, Op, OpFailure, OpOutcome, TreeCommand, TreeOutcome, TreeWrite,
};
pub use error::TreeError;
pub use events::{EventKind, EventsLost, TreeEvent};
pub use load::{NodeItem, TreeHeader};
pub use node::{MAX_TTL_MS, NodeKind, Stat};
pub use path::{MAX_PATH_BYTES, MAX_PATH_DEPTH, is_valid_path, is_valid_prefix};
pub use reader::Reader;
pub use reap::{ReapSlice, UNUSED_CONTAINER_MS};
pub use session::{MAX_SESSIONS, SESSION_GRACE_SECS, Session};
pub use view::{NodeView, TreeView};

pub(crate) use node::Node;
pub(crate) use table::{Source, Tree};
