//! The responses of a server.

mod decode;
mod encode;

use crate::{Acl, ErrorCode, Stat};

/// The start of each response and event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyHeader {
    /// The id of the request.
    pub xid: i32,
    /// The newest zxid that the server has applied.
    pub zxid: i64,
    /// The reason why the request failed. In that case no body follows.
    pub error: Option<ErrorCode>,
}

/// The body of a successful response. [`Request`](crate::Request) states which request has which body.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants document their fields")]
pub enum Response<'a> {
    /// No body.
    Empty,
    /// The path of a new node, or the path that `sync` named.
    Path(&'a str),
    /// The path and the Stat of a new node.
    Created { path: &'a str, stat: Stat },
    /// The Stat of a node.
    Stat(Stat),
    /// The data of a node, which may be null.
    Data { data: Option<&'a [u8]>, stat: Stat },
    /// The ACL of a node.
    Acl { acl: Vec<Acl<'a>>, stat: Stat },
    /// The names of a node's children in any order, with the node's Stat if the request asked for it.
    Children { names: Vec<&'a str>, stat: Option<Stat> },
    /// The paths of ephemeral nodes.
    Ephemerals(Vec<&'a str>),
    /// The number of descendants.
    Count(i32),
    /// One result for each operation. The header reports success even if an operation failed.
    Multi(Vec<OpResult<'a>>),
    /// Four zero bytes, without which the Java client drops the connection.
    WatchAdded,
    /// The identities of the connection.
    Identities(Vec<Identity<'a>>),
}

/// The result of one operation of `multi` or `multiRead`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants document their fields")]
pub enum OpResult<'a> {
    /// The path of the new node, with its Stat if the operation asked for it.
    Created { path: &'a str, stat: Option<Stat> },
    /// The node was deleted.
    Deleted,
    /// The data was set.
    DataSet(Stat),
    /// The version matched.
    Checked,
    /// The data of a node, which may be null.
    Data { data: Option<&'a [u8]>, stat: Stat },
    /// The names of a node's children.
    Children(Vec<&'a str>),
    /// The write was valid, but a later one failed.
    RolledBack,
    /// The operation failed. All writes after it fail with [`ErrorCode::RuntimeInconsistency`].
    Failed(ErrorCode),
}

/// An identity that a connection has proved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity<'a> {
    /// The authentication scheme.
    pub scheme: &'a str,
    /// The name or the address, without the hash of a password.
    pub user: &'a str,
}
