//! ZooKeeper's wire protocol: its messages in both directions, and a small client.
//!
//! A connection carries *frames*: a big-endian 32-bit length, followed by that many bytes. The first frame in
//! each direction is a [`ConnectRequest`] or a [`ConnectResponse`]. After that, the client sends [`Request`]s,
//! and the server sends [`Response`]s in the same order, with [`WatchEvent`]s between them.
//!
//! Each `encode` appends one whole frame to a buffer. Each `decode` takes a frame without its length and
//! borrows strings and data from it. Like ZooKeeper, it ignores bytes after the end of a message. It allocates
//! only for elements that are present, so its memory is proportional to the size of the frame.
//!
//! This crate does not know what the messages mean. It validates neither paths nor ACLs.

mod client;
mod connect;
mod error;
mod event;
mod jute;
mod node;
pub mod opcode;
mod request;
mod response;
#[cfg(test)]
mod tests;

pub use client::{Client, ClientError, Event, Incoming, Reply};
pub use connect::{ConnectRequest, ConnectResponse};
pub use error::{DecodeError, ErrorCode};
pub use event::{EventKind, WatchEvent};
pub use jute::{LENGTH_BYTES, frame_length};
pub use node::{Acl, CreateMode, Stat};
pub use request::{AddWatchMode, Create, Read, Request, RequestHeader, SetWatches, WatcherType, Write};
pub use response::{Identity, OpResult, ReplyHeader, Response};

/// The reserved request ids. A client numbers all other requests from 1.
pub mod xid {
    /// A watch event, which responds to no request.
    pub const EVENT: i32 = -1;
    /// A ping.
    pub const PING: i32 = -2;
    /// A request that adds credentials.
    pub const AUTH: i32 = -4;
    /// A request that restores watches after a reconnect.
    pub const SET_WATCHES: i32 = -8;
}
