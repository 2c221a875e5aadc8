//! The requests of a client.

mod decode;
mod encode;

use crate::{Acl, CreateMode};

/// The start of each request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// The id that the response repeats.
    pub xid: i32,
    /// One of the numbers in [`opcode`](crate::opcode), unless the request is unknown.
    pub opcode: i32,
}

/// A request. Each variant names the variant of [`Response`](crate::Response) that reports its success.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants document their fields")]
pub enum Request<'a> {
    /// Runs one write.
    Write(Write<'a>),
    /// Runs all writes or none: `Multi`. It cannot contain [`Write::SetAcl`].
    Multi(Vec<Write<'a>>),
    /// Runs one read.
    Read(Read<'a>),
    /// Runs reads that fail independently: `Multi`. It contains only [`Read::GetData`], and
    /// [`Read::GetChildren`] without a Stat. ZooKeeper ignores their `watch` flags.
    MultiRead(Vec<Read<'a>>),
    /// Waits until the server has caught up with the leader: `Path`, which repeats `path`.
    Sync { path: &'a str },
    /// Keeps the session alive: `Empty`.
    Ping,
    /// Adds credentials to the connection, such as `user:password` for the scheme `digest`: `Empty`.
    Auth { scheme: &'a str, credentials: &'a [u8] },
    /// Restores watches after a reconnect: `Empty`.
    SetWatches(Box<SetWatches<'a>>),
    /// Adds a watch that outlasts its events: `WatchAdded`.
    AddWatch { path: &'a str, mode: AddWatchMode },
    /// Fails unless the connection has such a watch: `Empty`.
    CheckWatches { path: &'a str, kind: WatcherType },
    /// Removes such watches, and fails if the connection has none: `Empty`.
    RemoveWatches { path: &'a str, kind: WatcherType },
    /// Lists the identities of the connection: `Identities`.
    WhoAmI,
    /// Changes the members of the ensemble. Its body is neither decoded nor encoded.
    Reconfig,
    /// Takes a step of SASL authentication. Its body is neither decoded nor encoded.
    Sasl,
    /// Ends the session: `Empty`.
    CloseSession,
}

/// An operation that the leader orders. It fails unless `version` is the node's version or -1.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants document their fields")]
pub enum Write<'a> {
    /// Creates a node: `Created` if it asks for the Stat, otherwise `Path`.
    Create(Create<'a>),
    /// Deletes a node that has no children: `Empty`.
    Delete { path: &'a str, version: i32 },
    /// Replaces the data, which may be null: `Stat`.
    SetData {
        path: &'a str,
        data: Option<&'a [u8]>,
        version: i32,
    },
    /// Replaces the ACL: `Stat`. `version` refers to the version of the ACL.
    SetAcl {
        path: &'a str,
        acl: Vec<Acl<'a>>,
        version: i32,
    },
    /// Only compares the version: `Empty`.
    Check { path: &'a str, version: i32 },
}

/// The requests `create`, `create2`, `createContainer` and `createTTL`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Create<'a> {
    /// The path, or the part before the counter for a sequential node.
    pub path: &'a str,
    /// The data. ZooKeeper distinguishes null from empty data.
    pub data: Option<&'a [u8]>,
    /// The ACL.
    pub acl: Vec<Acl<'a>>,
    /// The number of a [`CreateMode`]. A server refuses other numbers with `BadArguments`.
    pub flags: i32,
    /// The TTL, which only `createTTL` carries.
    pub ttl_ms: Option<i64>,
    /// Whether the response includes the Stat. It always does if there is a TTL.
    pub with_stat: bool,
}

impl<'a> Create<'a> {
    /// Returns a request with an open ACL and no TTL that asks for the Stat.
    pub fn new(path: &'a str, data: &'a [u8], mode: CreateMode) -> Self {
        Self {
            path,
            data: Some(data),
            acl: vec![Acl::OPEN],
            flags: mode as i32,
            ttl_ms: None,
            with_stat: true,
        }
    }
}

/// An operation that a server runs on its own replica. `watch` leaves a watch that ends with its first event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants document their fields")]
pub enum Read<'a> {
    /// Reads the Stat: `Stat`.
    Exists { path: &'a str, watch: bool },
    /// Reads the data: `Data`.
    GetData { path: &'a str, watch: bool },
    /// Reads the ACL: `Acl`.
    GetAcl { path: &'a str },
    /// Lists the names of the children: `Children`. With the Stat, the request is `getChildren2`.
    GetChildren {
        path: &'a str,
        watch: bool,
        with_stat: bool,
    },
    /// Lists the session's ephemeral nodes whose paths start with `prefix`: `Ephemerals`.
    GetEphemerals { prefix: &'a str },
    /// Counts the descendants: `Count`.
    GetAllChildrenNumber { path: &'a str },
}

/// The paths that a client watched on its previous connection (`setWatches` and `setWatches2`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetWatches<'a> {
    /// The highest zxid that the client has seen. Later changes trigger one-shot watches at once.
    pub relative_zxid: i64,
    /// The watches on nodes that existed.
    pub data: Vec<&'a str>,
    /// The watches on nodes that did not exist.
    pub exist: Vec<&'a str>,
    /// The watches on lists of children.
    pub child: Vec<&'a str>,
    /// The persistent watches.
    pub persistent: Vec<&'a str>,
    /// The persistent recursive watches.
    pub recursive: Vec<&'a str>,
}

/// The scope of a persistent watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddWatchMode {
    /// The node and its list of children.
    Persistent = 0,
    /// The node and all its descendants.
    Recursive = 1,
}

/// A selection among the watches on one path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatcherType {
    /// The one-shot watch on the list of children.
    Children = 1,
    /// The one-shot watch on the data or the existence.
    Data = 2,
    /// All watches.
    Any = 3,
    /// The persistent watch.
    Persistent = 4,
    /// The persistent recursive watch.
    Recursive = 5,
}

impl<'a> From<Read<'a>> for Request<'a> {
    fn from(read: Read<'a>) -> Self {
        Self::Read(read)
    }
}

impl<'a> From<Write<'a>> for Request<'a> {
    fn from(write: Write<'a>) -> Self {
        Self::Write(write)
    }
}

impl<'a> From<Create<'a>> for Request<'a> {
    fn from(create: Create<'a>) -> Self {
        Self::Write(Write::Create(create))
    }
}
