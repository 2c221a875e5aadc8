//! Limits the memory used by events that clients have not read yet.
//!
//! There are limits per stream (`Queue`), per connection and per member. A watch that reaches one falls
//! behind and is later served from history, so its client still receives the events.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use cfgstore_host::net::caller::WaitingBytes;

/// Maximum size of the queued events per stream, per connection and per member.
pub(super) const MAX_STREAM_BYTES: usize = 1 << 20;
const MAX_CONNECTION_BYTES: usize = 8 << 20;
const MAX_MEMBER_BYTES: usize = 128 << 20;

/// The counters to which the events of one stream are charged.
#[derive(Clone, Debug, Default)]
pub(super) struct Backlog {
    pub connection: Arc<WaitingBytes>,
    pub member: Arc<WaitingBytes>,
}

/// Bytes reserved for queued events, released on drop.
#[derive(Debug)]
pub(super) struct Reservation {
    backlog: Backlog,
    bytes: usize,
}

impl Backlog {
    /// Reserves `bytes`, or returns `None` if that would exceed a limit.
    pub fn take(&self, bytes: usize) -> Option<Reservation> {
        // Only the hub reserves, under its lock, so the check and the update cannot race.
        let fits = |waiting: &WaitingBytes, limit| waiting.0.load(Relaxed) + bytes <= limit;
        if !fits(&self.connection, MAX_CONNECTION_BYTES) || !fits(&self.member, MAX_MEMBER_BYTES) {
            return None;
        }
        self.connection.0.fetch_add(bytes, Relaxed);
        self.member.0.fetch_add(bytes, Relaxed);
        Some(Reservation {
            backlog: self.clone(),
            bytes,
        })
    }
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.backlog.connection.0.fetch_sub(self.bytes, Relaxed);
        self.backlog.member.0.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_and_members_have_separate_limits() {
        let member = Arc::<WaitingBytes>::default();
        let connection = || Backlog {
            connection: Arc::default(),
            member: member.clone(),
        };
        let one = connection();
        let reservations: Vec<Reservation> = std::iter::from_fn(|| one.take(MAX_STREAM_BYTES)).collect();
        assert_eq!(reservations.len(), MAX_CONNECTION_BYTES / MAX_STREAM_BYTES);
        let others: Vec<Reservation> = std::iter::from_fn(|| connection().take(MAX_STREAM_BYTES)).collect();
        assert_eq!(
            reservations.len() + others.len(),
            MAX_MEMBER_BYTES / MAX_STREAM_BYTES
        );
        drop(reservations);
        assert!(one.take(MAX_STREAM_BYTES).is_some());
    }
}
