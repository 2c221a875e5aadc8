//! The send queue of one watch stream.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::task::Waker;

use cfgstore_common::IgnorePoison;
use cfgstore_proto::etcdserverpb::WatchResponse;

use super::backlog::{Backlog, MAX_STREAM_BYTES, Reservation};
use super::event::SharedEvent;

/// Maximum number of queued events per stream. The `backlog` module limits their size.
pub(super) const MAX_QUEUED_EVENTS: usize = 1_024;

/// An entry of the queue.
#[derive(Debug)]
pub(super) enum Item {
    /// A response to a request, or a progress notification.
    Response(Box<WatchResponse>),
    /// The events of one watch, complete up to `revision`.
    Events {
        watch_id: i64,
        hub_id: u64,
        revision: i64,
        events: Vec<SharedEvent>,
    },
    /// From here on the watch has to be served from history, beginning at `next_revision`.
    Behind {
        watch_id: i64,
        hub_id: u64,
        next_revision: i64,
    },
}

/// The queue between the hub and one stream.
#[derive(Debug, Default)]
pub(super) struct Queue {
    backlog: Backlog,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// Items with events carry their reservation in the backlog.
    items: VecDeque<(Item, Option<Reservation>)>,
    events: usize,
    bytes: usize,
    waker: Option<Waker>,
}

impl Queue {
    pub fn new(backlog: Backlog) -> Queue {
        Queue {
            backlog,
            inner: Mutex::default(),
        }
    }

    /// Queues events of total size `bytes`. Returns `false` if they do not fit.
    pub fn push_events(&self, item: Item, bytes: usize) -> bool {
        let count = match &item {
            Item::Events { events, .. } => events.len(),
            _ => 0,
        };
        let mut inner = self.inner.lock().ignore_poison();
        if inner.events + count > MAX_QUEUED_EVENTS || inner.bytes + bytes > MAX_STREAM_BYTES {
            return false;
        }
        let Some(reservation) = self.backlog.take(bytes) else {
            return false;
        };
        inner.events += count;
        inner.bytes += bytes;
        inner.push(item, Some(reservation));
        true
    }

    /// Queues an item without events. These need no limit here, because there is one per request or per
    /// watch.
    pub fn push(&self, item: Item) {
        assert!(!matches!(item, Item::Events { .. }));
        self.inner.lock().ignore_poison().push(item, None);
    }

    /// Returns the oldest item. If the queue is empty, the next item wakes `waker`.
    pub fn pop(&self, waker: &Waker) -> Option<Item> {
        let mut inner = self.inner.lock().ignore_poison();
        let Some((item, reservation)) = inner.items.pop_front() else {
            match &mut inner.waker {
                Some(known) => known.clone_from(waker),
                none => *none = Some(waker.clone()),
            }
            return None;
        };
        if let Item::Events { events, .. } = &item {
            inner.events -= events.len();
        }
        inner.bytes -= reservation.map_or(0, |reservation| reservation.bytes());
        Some(item)
    }

    pub fn is_empty(&self) -> bool {
        self.inner.lock().ignore_poison().items.is_empty()
    }
}

impl Inner {
    fn push(&mut self, item: Item, reservation: Option<Reservation>) {
        self.items.push_back((item, reservation));
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
