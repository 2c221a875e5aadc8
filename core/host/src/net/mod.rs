//! Sockets and connections: the layers between a client and the services.
//!
//! A request passes these stages:
//!
//! 1. [`listen`] binds the sockets and accepts connections. Each connection occupies one of the [`slots`],
//!    whose number depends on the limit on [`open_files`].
//! 2. The listener applies the limits [`per_address`], starts TLS if the [`port`] serves it, and detects HTTP/1,
//!    HTTP/2 or frames from the first bytes of the [`connection`]. [`authority`] repairs a header that some gRPC
//!    clients get wrong, and [`header_timeout`] ends connections that stall. [`dropped`] reports those that
//!    are not served.
//! 3. [`http2`] runs the streams of a connection, or [`frames`] its calls.
//! 4. [`request_body`] charges the request to a memory [`budget`], and [`caller`] identifies the client.
//! 5. [`outgoing`] combines the responses of a connection into few system calls.

pub(crate) mod authority;
pub mod budget;
pub mod caller;
pub mod connection;
pub mod dropped;
pub(crate) mod frames;
mod header_timeout;
pub(crate) mod http2;
pub mod interruptible;
pub(crate) mod listen;
mod local_stream;
pub(crate) mod open_files;
mod outgoing;
pub(crate) mod per_address;
mod per_user;
pub mod port;
pub mod request_body;
pub(crate) mod slots;
mod socket;
mod socket_file;

use std::time::Duration;

/// Unread responses below this size are bounded only by the limits on streams. Others also have a time limit.
pub(crate) const SMALL_DATA_BYTES: usize = 16 << 10;

/// When the server stops, a connection without a call stays open for this long, for a request that is under way.
pub(crate) const LINGER: Duration = Duration::from_millis(200);

/// Returns the time in which a client must read this much, if it may pause for `idle_timeout`.
pub(crate) fn time_to_read(bytes: usize, idle_timeout: Duration) -> Duration {
    const MIN_BYTES_PER_SECOND: usize = 256 << 10;
    idle_timeout + Duration::from_secs((bytes / MIN_BYTES_PER_SECOND) as u64)
}
