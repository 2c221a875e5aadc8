//! The metadata that ZooKeeper's clients get for a node. cfgstore also serves ZooKeeper's protocol: the store computes
//! this structure, and the protocol sends it. A zxid is ZooKeeper's number for a write.

/// The metadata of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    /// The zxid that created the node.
    pub czxid: i64,
    /// The zxid that last set its data.
    pub mzxid: i64,
    /// The time of `czxid`, in milliseconds since the Unix epoch.
    pub ctime: i64,
    /// The time of `mzxid`, in milliseconds since the Unix epoch.
    pub mtime: i64,
    /// The number of changes to its data.
    pub version: i32,
    /// The number of creations and deletions of its children.
    pub cversion: i32,
    /// The number of changes to its ACL.
    pub aversion: i32,
    /// The session that owns an ephemeral node. It is 0 for all others, including container and TTL nodes.
    pub ephemeral_owner: i64,
    /// The size of its data in bytes.
    pub data_length: i32,
    /// The number of its children.
    pub num_children: i32,
    /// The zxid that last created or deleted a child.
    pub pzxid: i64,
}
