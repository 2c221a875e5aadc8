//! Buffers changes until the caller takes them.

use std::collections::VecDeque;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::WatchResponse;
use cfgstore_proto::mvccpb;
use cfgstore_proto::mvccpb::event::EventType;
use prost::Message as _;

use super::field::FieldTracker;
use super::load::Loaded;
use super::{Change, ChangeBatch, ChangeKind};
use crate::data::keyspace::Keyspace;
use crate::data::kv::KeyValue;

/// Maximum number of buffered revisions.
const MAX_REVISIONS: usize = 1024;
/// Maximum size of the buffer. The last response may exceed it.
const MAX_BYTES: usize = 8 << 20;

/// The changes of one revision as the server has sent them, or keys that the watch has read.
pub(crate) struct Received {
    /// The revision at which another watch must start to deliver the same.
    pub revision: i64,
    content: Content,
    events: Vec<mvccpb::Event>,
    size_bytes: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Content {
    Changes,
    /// The keys that can hold a field, as they were before the watch's first revision.
    Documents,
    /// All keys at this revision.
    State(i64),
}

/// Makes batches from what a watch has received, which it must get in order.
#[derive(Clone)]
pub(crate) struct Decoder {
    pub(super) keyspace: Keyspace,
    pub(super) field: Option<FieldTracker>,
    /// The watch of a field also receives the revisions before a start that lies in the future.
    pub(super) first_revision: i64,
}

impl Decoder {
    /// Decrypts the sealed values. This may block while the keyring is loaded.
    pub fn decode(&mut self, received: Received) -> ChangeBatch {
        let events = received.events.into_iter();
        let mut batch = ChangeBatch {
            revision: received.revision,
            changes: events.filter_map(|event| change(event, &self.keyspace)).collect(),
            is_state: false,
        };
        if let Content::State(revision) = received.content {
            (batch.revision, batch.is_state) = (revision, true);
        }

        if let Some(field) = &mut self.field {
            batch.changes = match received.content {
                Content::Changes => field.apply(batch.revision, batch.changes),
                Content::Documents | Content::State(_) => field.reset(batch.changes),
            };
            if received.content == Content::Documents {
                batch.revision -= 1;
                batch.changes.clear();
            } else if !batch.is_state && batch.revision < self.first_revision {
                batch.changes.clear();
            }
        }
        batch
    }
}

/// A queue of undelivered changes.
#[derive(Default)]
pub(crate) struct Backlog {
    received: VecDeque<Received>,
    size_bytes: usize,
}

impl Backlog {
    /// Adds an event of the last revision or a later one.
    pub fn add(&mut self, revision: i64, event: mvccpb::Event) {
        let size_bytes = event.encoded_len();
        match self.received.back_mut() {
            Some(last) if last.revision == revision && last.content == Content::Changes => {
                last.events.push(event);
                last.size_bytes += size_bytes;
            }
            _ => self.received.push_back(Received {
                revision,
                content: Content::Changes,
                events: vec![event],
                size_bytes,
            }),
        }
        self.size_bytes += size_bytes;
    }

    /// Adds a revision without events.
    pub fn add_empty(&mut self, revision: i64) {
        self.push(Received {
            revision,
            content: Content::Changes,
            events: Vec::new(),
            size_bytes: 0,
        });
    }

    /// Adds the keys that were read for a watch whose first revision is `start`.
    pub(super) fn add_loaded(&mut self, start: i64, loaded: Loaded) {
        let (revision, content) = if loaded.has_skipped_history {
            (start, Content::State(loaded.revision))
        } else {
            (loaded.revision + 1, Content::Documents)
        };
        let write = |kv| mvccpb::Event {
            kv: Some(kv),
            ..Default::default()
        };
        let events: Vec<_> = loaded.kvs.into_iter().map(write).collect();
        self.push(Received {
            revision,
            content,
            size_bytes: events.iter().map(mvccpb::Event::encoded_len).sum(),
            events,
        });
    }

    pub fn push(&mut self, received: Received) {
        self.size_bytes += received.size_bytes;
        self.received.push_back(received);
    }

    pub fn pop(&mut self) -> Option<Received> {
        let first = self.received.pop_front()?;
        self.size_bytes -= first.size_bytes;
        Some(first)
    }

    pub fn first_revision(&self) -> Option<i64> {
        self.received.front().map(|first| first.revision)
    }

    pub fn is_empty(&self) -> bool {
        self.received.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.received.len() >= MAX_REVISIONS || self.size_bytes >= MAX_BYTES
    }
}

/// Returns `None` if the event has no key.
fn change(event: mvccpb::Event, keyspace: &Keyspace) -> Option<Change> {
    let kind = match event.r#type() {
        EventType::Put => ChangeKind::Put,
        EventType::Delete => ChangeKind::Delete,
    };
    let kv = event.kv?;
    let is_put = kind == ChangeKind::Put;
    let (value, unopened) = if is_put {
        keyspace.open(&kv.key, kv.value)
    } else {
        (Bytes::new(), None)
    };
    Some(Change {
        kind,
        layer: keyspace.layer_of(&kv.key).unwrap_or(0),
        key: keyspace.strip(kv.key),
        value,
        unopened,
        previous: event
            .prev_kv
            .map(|previous| KeyValue::from_wire(previous, keyspace)),
        revision: kv.mod_revision,
        version: if is_put { kv.version } else { 0 },
        create_revision: if is_put { kv.create_revision } else { 0 },
        lease: if is_put { kv.lease } else { 0 },
    })
}

/// Returns whether a response passes a revision from `next` onwards without an event of it.
pub(super) fn skips_a_revision(mut next: i64, response: &WatchResponse) -> bool {
    if response.events.is_empty() {
        return response.header.is_some_and(|progress| progress.revision >= next);
    }
    response
        .events
        .iter()
        .filter_map(|event| event.kv.as_ref())
        .any(|kv| {
            let is_skipped = kv.mod_revision > next;
            next = next.max(kv.mod_revision + 1);
            is_skipped
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(value_bytes: usize) -> mvccpb::Event {
        mvccpb::Event {
            kv: Some(mvccpb::KeyValue {
                value: vec![b'v'; value_bytes].into(),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    /// Fills the backlog with values of this size and returns the number of revisions added.
    fn fill(backlog: &mut Backlog, value_bytes: usize) -> i64 {
        (1..)
            .take_while(|revision| {
                let has_capacity = !backlog.is_full();
                if has_capacity {
                    backlog.add(*revision, event(value_bytes));
                }
                has_capacity
            })
            .count() as i64
    }

    #[test]
    fn a_backlog_is_bounded_in_number_and_in_bytes() {
        for (value_bytes, capacity) in [(0, 1024), (1 << 20, 8), (100 << 20, 1)] {
            let mut backlog = Backlog::default();
            assert_eq!(fill(&mut backlog, value_bytes), capacity);
            let first = backlog.pop().unwrap();
            assert!(first.revision == 1 && !backlog.is_full());
            backlog.push(first);
            assert!(backlog.is_full());
            while backlog.pop().is_some() {}
            assert_eq!(fill(&mut backlog, value_bytes), capacity);
        }
    }
}
