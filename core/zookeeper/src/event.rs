//! The notifications of watches.

use crate::jute::Reader;
use crate::{DecodeError, ReplyHeader, xid};

/// The state of the session. Servers send no other state; clients create those events themselves.
const SYNC_CONNECTED: i32 = 3;

/// What happened to a watched node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// The node was created.
    Created = 1,
    /// The node was deleted.
    Deleted = 2,
    /// Its data was set.
    DataChanged = 3,
    /// A child was created or deleted.
    ChildrenChanged = 4,
}

impl EventKind {
    fn from_code(code: i32) -> Option<Self> {
        Some(match code {
            1 => Self::Created,
            2 => Self::Deleted,
            3 => Self::DataChanged,
            4 => Self::ChildrenChanged,
            _ => return None,
        })
    }
}

/// The body of a frame whose header has the id [`xid::EVENT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchEvent<'a> {
    /// What happened.
    pub kind: EventKind,
    /// The path of the node.
    pub path: &'a str,
}

impl<'a> WatchEvent<'a> {
    /// Decodes the bytes after the [`ReplyHeader`].
    pub fn decode(body: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(body);
        let kind = reader.variant("event type", EventKind::from_code)?;
        let _state = reader.i32()?;
        Ok(Self {
            kind,
            path: reader.string()?,
        })
    }

    /// Appends the frame to `output`. `zxid` identifies the change, or is -1 if it is not known.
    pub fn encode(&self, zxid: i64, output: &mut Vec<u8>) {
        let header = ReplyHeader {
            xid: xid::EVENT,
            zxid,
            error: None,
        };
        header
            .start(output)
            .i32(self.kind as i32)
            .i32(SYNC_CONNECTED)
            .string(self.path);
    }
}
