//! The reasons for which a connection ends.

use std::io;

use cfgstore_server_base::errors::ClosedReason;
use cfgstore_zookeeper::{DecodeError, ErrorCode};

/// Why a connection ended. The protocol cannot report it, so it is only logged. The client sees a connection
/// loss and resumes its session on a new connection.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum End {
    #[error("the client left")]
    Left,
    #[error("the socket failed: {0}")]
    Socket(io::ErrorKind),
    #[error("the client sent an invalid packet: {0}")]
    Malformed(#[from] DecodeError),
    #[error("a request was refused: {0}")]
    Refused(ErrorCode),
    #[error("the client was silent for a whole timeout")]
    Silent,
    #[error("the session has ended or has moved to another connection")]
    SessionLost,
    #[error("the client's address has opened too many sessions")]
    TooManySessions,
    #[error(
        "the client has seen zxid {seen:#x}, but the cluster is at {current:#x}; restart the client, or restore \
         backups with --bump-revision"
    )]
    FutureZxid { seen: i64, current: i64 },
    #[error("the client's credentials must be checked again")]
    Credentials,
    #[error("the client's watches have missed events, because it or this member fell behind")]
    EventsLost,
    #[error("the memory for pending requests or responses is exhausted")]
    Memory,
    #[error("this member has no leader, or its tree is not ready")]
    NotServing,
    #[error(transparent)]
    Closed(#[from] ClosedReason),
    #[error("the cluster did not complete a request: {0}")]
    Cluster(String),
    #[error("the server is stopping")]
    Stopping,
}

impl End {
    pub fn cluster(error: impl ToString) -> End {
        End::Cluster(error.to_string())
    }

    /// Returns whether a reconnect is unlikely to help, so that an operator should learn of it.
    pub fn needs_attention(&self) -> bool {
        matches!(
            self,
            End::Malformed(_)
                | End::Refused(_)
                | End::TooManySessions
                | End::FutureZxid { .. }
                | End::EventsLost
                | End::Memory
                | End::Closed(_)
        )
    }
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> End {
        End::Socket(error.kind())
    }
}
