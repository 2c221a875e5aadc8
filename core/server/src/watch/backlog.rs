//! Bytes of events that wait until clients read them.
//!
//! They are counted for each stream (`Queue`), for each connection and for this member. Where there is no room, a watch falls
//! behind and is served from history later: this bounds memory, and not what a client sees.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use cfgstore_proto::mvccpb::{Event, KeyValue};

/// What may wait on one stream, on all streams of a connection, and on this member.
pub(super) const MAX_STREAM_BYTES: usize = 1 << 20;
const MAX_CONNECTION_BYTES: usize = 8 << 20;
const MAX_MEMBER_BYTES: usize = 128 << 20;

/// What an event takes besides its keys and values.
const EVENT_COST_BYTES: usize = 256;

/// What an event takes in memory, and about what it takes on the wire.
pub(super) fn event_bytes(event: &Event) -> usize {
    let bytes = |kv: &Option<KeyValue>| kv.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
    EVENT_COST_BYTES + bytes(&event.kv) + bytes(&event.prev_kv)
}

/// The bytes that wait for one connection, or on one member.
#[derive(Debug, Default)]
pub(crate) struct WaitingBytes(AtomicUsize);

/// What the events of one stream count towards.
#[derive(Clone, Debug, Default)]
pub(super) struct Backlog {
    pub connection: Arc<WaitingBytes>,
    pub member: Arc<WaitingBytes>,
}

/// Room for some events, free again when this is dropped.
#[derive(Debug)]
pub(super) struct Reservation {
    backlog: Backlog,
    bytes: usize,
}

impl Backlog {
    /// `None` if there is no room for so many bytes.
    pub fn take(&self, bytes: usize) -> Option<Reservation> {
        // Only the hub's task takes, so nothing comes between the look and the step.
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
    fn a_connection_and_a_member_have_only_so_much_room() {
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
