//! The description of a lock's holder, which a refusal and the list of locks show to other callers.

use std::fmt;

use chrono::{DateTime, SecondsFormat};

/// The process that holds a lock or waits for it, as it has described itself. Nobody has verified the description, but
/// its texts are bounded and consist of printable ASCII.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockHolder {
    /// The name of its machine or container, in at most [`LockHolder::MAX_HOST_BYTES`].
    pub host: String,
    /// Its process id there.
    pub pid: u32,
    /// Its [client name](crate::Options::client_name), in at most [`LockHolder::MAX_CLIENT_BYTES`]. It may be empty.
    pub client: String,
    /// When it asked for the lock, by its own clock. It may have waited since then.
    pub since_unix_ms: i64,
    /// Whether it is the calling process. A forked child is not its parent.
    pub is_this_process: bool,
}

impl LockHolder {
    /// The limit on [`LockHolder::host`], which is that of Linux.
    pub const MAX_HOST_BYTES: usize = 64;
    /// The limit on [`LockHolder::client`].
    pub const MAX_CLIENT_BYTES: usize = 128;

    /// Returns [`LockHolder::since_unix_ms`] in seconds.
    pub fn since_unix_secs(&self) -> f64 {
        self.since_unix_ms as f64 / 1000.0
    }

    /// Chooses the holder that a refusal names: this process, which may be waiting for itself, or else the first.
    pub(crate) fn pick_for_report(holders: impl IntoIterator<Item = LockHolder>) -> Option<LockHolder> {
        holders.into_iter().min_by_key(|holder| !holder.is_this_process)
    }
}

impl fmt::Display for LockHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_this_process {
            write!(f, "this process, pid {}", self.pid)?;
        } else {
            write!(f, "process {}", self.pid)?;
        }
        if !self.client.is_empty() {
            write!(f, " ({:?})", self.client)?;
        }
        write!(f, " on host {:?}", self.host)?;
        match DateTime::from_timestamp_millis(self.since_unix_ms) {
            Some(since) => write!(f, ", since {}", since.to_rfc3339_opts(SecondsFormat::Secs, true)),
            None => Ok(()),
        }
    }
}
