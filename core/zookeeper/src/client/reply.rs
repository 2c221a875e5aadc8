//! The messages that a client receives.

use bytes::Bytes;

use crate::{ClientError, EventKind, ReplyHeader, Response};

/// A message of the server.
#[derive(Clone, Debug)]
pub enum Incoming {
    /// The reply to the oldest pending request.
    Reply(Reply),
    /// The notification of a watch.
    Event(Event),
}

/// A response or a refusal, which owns its bytes.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The header, with the reason of a refusal.
    pub header: ReplyHeader,
    pub(super) opcode: i32,
    pub(super) body: Bytes,
}

impl Reply {
    /// Decodes the body, or returns [`ClientError::Refused`] if the header reports an error.
    pub fn response(&self) -> Result<Response<'_>, ClientError> {
        match self.header.error {
            Some(error) => Err(error.into()),
            None => Ok(Response::decode(self.opcode, &self.body)?),
        }
    }
}

/// A [`WatchEvent`](crate::WatchEvent) that owns its path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// What happened.
    pub kind: EventKind,
    /// The path of the node.
    pub path: String,
    /// The zxid of the change, or -1 if the server does not report it.
    pub zxid: i64,
}
