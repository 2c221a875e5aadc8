//! Errors of the tree.

use thiserror::Error;

/// The reason a read, an operation or a command of the tree failed. A variant corresponds to ZooKeeper's
/// error of the same name, if there is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TreeError {
    /// A path, a kind or a number is invalid or exceeds a limit.
    #[error("a path, a kind of node or a number is invalid or exceeds a limit")]
    BadArguments,
    /// The node, or the parent of a new node, does not exist.
    #[error("the node does not exist")]
    NoNode,
    /// An ACL or the caller's roles forbid the operation.
    #[error("the ACL of the node or the roles of the user do not allow the operation")]
    NoAuth,
    /// The node has another version than expected.
    #[error("the node has another version; {hint}", hint = self.hint())]
    BadVersion,
    /// The parent of a new node is ephemeral.
    #[error("an ephemeral node cannot have children")]
    NoChildrenForEphemerals,
    /// The node exists. For an import, a client of this store has created, changed or deleted it.
    #[error("a client of this store has created, changed or deleted the node")]
    NodeExists,
    /// The node to delete has children.
    #[error("the node has children; {hint}", hint = self.hint())]
    NotEmpty,
    /// The ACL is empty, malformed or too large.
    #[error("the ACL is empty, malformed or too large")]
    InvalidAcl,
    /// The data violates a schema, or a schema applies to a key that could not be validated in advance.
    #[error("a schema does not allow the data of the node")]
    SchemaViolation,
    /// The session does not exist.
    #[error("the session has ended; {hint}", hint = self.hint())]
    SessionExpired,
    /// The session has another owner.
    #[error("the session has moved to another connection")]
    SessionMoved,
    /// [`MAX_SESSIONS`](super::MAX_SESSIONS) are open.
    #[error("{} ZooKeeper sessions are open already; {hint}", super::MAX_SESSIONS, hint = self.hint())]
    TooManySessions,
    /// The tree does not exist or is incomplete.
    #[error("the ZooKeeper tree is not enabled; {hint}", hint = self.hint())]
    NotEnabled,
    /// The tree was enabled with another prefix.
    #[error("the ZooKeeper tree has another prefix; {hint}", hint = self.hint())]
    OtherPrefix,
}

impl TreeError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::BadVersion => "read it again",
            Self::NotEmpty => "delete them first",
            Self::SessionExpired => "open a new one",
            Self::TooManySessions => "close some first",
            Self::NotEnabled => "start a member with --listen-zookeeper-urls",
            Self::OtherPrefix => "give all members the same --zookeeper-prefix",
            _ => "",
        }
    }
}

/// Fails with `error` unless the condition holds.
pub(super) fn require(condition: bool, error: TreeError) -> Result<(), TreeError> {
    if condition { Ok(()) } else { Err(error) }
}
