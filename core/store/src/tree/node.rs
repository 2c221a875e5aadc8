//! The metadata of one node.

pub use cfgstore_common::Stat;

use super::Acl;
use super::table::Stamp;
use crate::record::Record;

/// The longest time to live of a node, in milliseconds (ZooKeeper's limit).
pub const MAX_TTL_MS: i64 = (1 << 40) - 1;

/// Determines when a node is deleted without a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeKind {
    /// The node stays.
    #[default]
    Persistent,
    /// The node ends with a lease.
    Ephemeral {
        /// The session, or the lease of an etcd client.
        owner: i64,
    },
    /// The node is reaped after its last child.
    Container,
    /// The node is reaped if it has no children and its data has not changed for some time.
    Ttl {
        /// That time, from 1 to [`MAX_TTL_MS`].
        ttl_ms: i64,
    },
}

impl NodeKind {
    pub(super) fn lease(self) -> i64 {
        match self {
            NodeKind::Ephemeral { owner } => owner,
            _ => 0,
        }
    }

    pub(super) fn is_reapable(self) -> bool {
        matches!(self, NodeKind::Container | NodeKind::Ttl { .. })
    }

    /// Returns whether a new node with this data can exist without a key. An ephemeral node needs one for its
    /// lease.
    pub(super) fn is_directory(self, data: Option<&[u8]>) -> bool {
        self.lease() == 0 && data.is_none_or(<[u8]>::is_empty)
    }

    /// Returns whether a session may create a node of this kind.
    pub(super) fn is_valid_for(self, session: i64) -> bool {
        match self {
            NodeKind::Ephemeral { owner } => owner == session,
            NodeKind::Ttl { ttl_ms } => (1..=MAX_TTL_MS).contains(&ttl_ms),
            NodeKind::Persistent | NodeKind::Container => true,
        }
    }
}

/// Everything about a node except its path and data. The `Stat` cannot be derived from the key's record,
/// because a multi may change a node many times but writes its key only once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    pub czxid: i64,
    pub mzxid: i64,
    pub pzxid: i64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    pub aversion: i32,
    /// Number of children ever created, which is the number in the next sequential name.
    pub creations: i32,
    pub children: i32,
    pub data_length: i32,
    pub kind: NodeKind,
    pub acl: Acl,
    pub is_key: bool,
    /// Whether the node has no key, but stays without children.
    pub is_pinned: bool,
    /// Whether the empty data stands for ZooKeeper's null.
    pub is_null: bool,
    /// See [`NodeView::is_imported`](super::NodeView::is_imported).
    pub is_imported: bool,
}

impl Node {
    /// Returns a new, open node without a key.
    pub const fn new(zxid: i64, time_unix_ms: i64) -> Node {
        Node {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time_unix_ms,
            mtime: time_unix_ms,
            version: 0,
            aversion: 0,
            creations: 0,
            children: 0,
            data_length: 0,
            kind: NodeKind::Persistent,
            acl: Acl::OPEN,
            is_key: false,
            is_pinned: false,
            is_null: false,
            is_imported: false,
        }
    }

    pub(super) fn stat(&self) -> Stat {
        Stat {
            czxid: self.czxid,
            mzxid: self.mzxid,
            ctime: self.ctime,
            mtime: self.mtime,
            version: self.version,
            cversion: self.creations.wrapping_mul(2).wrapping_sub(self.children),
            aversion: self.aversion,
            ephemeral_owner: self.kind.lease(),
            data_length: self.data_length,
            num_children: self.children,
            pzxid: self.pzxid,
        }
    }

    /// Returns whether the node exists for its own sake, and is not merely implied or built in.
    pub(super) fn is_explicit(&self) -> bool {
        self.is_key || self.is_pinned
    }

    pub(super) fn pin(&mut self) {
        (self.is_key, self.is_pinned) = (false, true);
    }

    /// Notes that the node has a key with this data.
    pub(super) fn set_data(&mut self, data: Option<&[u8]>) {
        (self.is_key, self.is_pinned) = (true, false);
        self.is_null = data.is_none();
        self.data_length = data.map_or(0, |data| data.len() as i32);
    }

    /// Notes the live record of the node's key, or that the key does not exist.
    pub(super) fn set_record(&mut self, record: Option<&Record>) {
        self.set_data(Some(record.map_or(b"", Record::value)));
        self.is_key = record.is_some();
        self.kind = match record.map(Record::lease) {
            Some(0) if self.kind.is_reapable() => self.kind,
            Some(0) | None => NodeKind::Persistent,
            Some(owner) => NodeKind::Ephemeral { owner },
        };
    }

    /// Counts a change of the data.
    pub(super) fn count_change(&mut self, at: &Stamp) {
        self.version = next_version(self.version);
        self.mzxid = at.zxid;
        self.mtime = at.time_unix_ms;
        self.is_imported = false;
    }
}

/// Versions wrap around and skip the one that a client could not name.
pub(super) fn next_version(version: i32) -> i32 {
    match version.wrapping_add(1) {
        super::ANY_VERSION => 0,
        next => next,
    }
}
