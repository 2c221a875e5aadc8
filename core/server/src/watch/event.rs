//! An event that all matching watches share, so that it is encoded once.

use std::sync::{Arc, OnceLock};

use cfgstore_proto::mvccpb::event::EventType;
use cfgstore_proto::mvccpb::{Event, KeyValue};
use cfgstore_store::{Record, State};
use prost::encoding::message;

use crate::convert;

/// The field number of `WatchResponse.events`.
const EVENTS_FIELD: u32 = 11;

/// Overhead of an event in addition to its keys and values.
const COST_BYTES: usize = 256;

/// An event. Clones share its encoding.
#[derive(Clone, Debug)]
pub(super) struct SharedEvent(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    event: Event,
    wire_bytes: usize,
    /// Set by the first stream that sends the event. The hub copies no values, so their size cannot delay it.
    encoded: OnceLock<Vec<u8>>,
}

impl From<Event> for SharedEvent {
    fn from(event: Event) -> SharedEvent {
        SharedEvent(Arc::new(Inner {
            wire_bytes: message::encoded_len(EVENTS_FIELD, &event),
            event,
            encoded: OnceLock::new(),
        }))
    }
}

impl SharedEvent {
    /// Converts `record`, with the previous value if `prev_kv` is set. `state` must contain the record.
    pub fn new(state: &State, record: &Record, prev_kv: bool) -> SharedEvent {
        let prev_kv = if prev_kv {
            state
                .previous(record)
                .filter(|it| !state.is_redacted(it))
                .map(convert::key_value)
        } else {
            None
        };
        let (kind, kv) = if record.is_tombstone() {
            let kv = KeyValue {
                key: record.key_bytes(),
                mod_revision: record.mod_revision(),
                ..Default::default()
            };
            (EventType::Delete, kv)
        } else {
            (EventType::Put, convert::key_value(record))
        };
        SharedEvent::from(Event {
            r#type: kind as i32,
            kv: Some(kv),
            prev_kv,
        })
    }

    pub fn revision(&self) -> i64 {
        self.0.event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
    }

    /// Returns the size of the previous value, or 0 if the event has no such value.
    pub fn previous_bytes(&self) -> usize {
        self.0.event.prev_kv.as_ref().map_or(0, |kv| kv.value.len())
    }

    /// Estimates the size of the event in memory, which is similar to its encoded size.
    pub fn cost_bytes(&self) -> usize {
        let bytes = |kv: &Option<KeyValue>| kv.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
        COST_BYTES + bytes(&self.0.event.kv) + bytes(&self.0.event.prev_kv)
    }

    /// Returns the number of bytes that [`encode`](SharedEvent::encode) appends.
    pub fn wire_bytes(&self) -> usize {
        self.0.wire_bytes
    }

    /// Appends the event as a field of a `WatchResponse`.
    pub fn encode(&self, output: &mut Vec<u8>) {
        if let Some(encoded) = self.0.encoded.get() {
            return output.extend_from_slice(encoded);
        }
        let start = output.len();
        message::encode(EVENTS_FIELD, &self.0.event, output);
        if Arc::strong_count(&self.0) > 1 {
            self.0.encoded.get_or_init(|| output[start..].to_vec());
        }
    }
}
