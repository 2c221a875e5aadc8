//! Makes the watches of several ranges on one stream look like a single watch.
//!
//! A server sends the events of each watch separately, so a revision may arrive in parts. Events are therefore
//! held back until the server responds to a progress request, which confirms that all watches have delivered
//! everything up to a revision.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::mvccpb::Event;
use futures_util::stream::{self, BoxStream, StreamExt};
use prost::Message;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::quiet::progress_request;

/// Bounds of the interval between progress requests. A server ignores them while a watch is catching up.
const MIN_INTERVAL: Duration = Duration::from_millis(2);
pub(super) const MAX_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum size of the events that are held back.
const MAX_HELD_BYTES: usize = 64 << 20;

pub(super) type Responses = BoxStream<'static, Result<pb::WatchResponse, Status>>;

/// The arguments of [`Client::watch_ranges`](crate::Client::watch_ranges), or the ranges of layers.
#[derive(Clone)]
pub(crate) struct Ranges {
    pub pairs: Vec<(Bytes, Bytes)>,
    /// Set if the caller wants to know of revisions that changed only other keys.
    pub catch_up: Option<Arc<Notify>>,
}

impl Ranges {
    pub(super) fn requests(&self, template: &pb::WatchCreateRequest) -> Vec<pb::WatchCreateRequest> {
        let create = |(key, range_end)| pb::WatchCreateRequest {
            key,
            range_end,
            progress_notify: false,
            ..template.clone()
        };
        self.pairs.iter().cloned().map(create).collect()
    }

    pub(super) fn merge(
        self,
        start_revision: i64,
        requests: mpsc::Sender<pb::WatchRequest>,
        responses: Responses,
    ) -> Responses {
        let merged = Merged {
            order: Order::new(self.pairs.len(), start_revision),
            requests,
            responses,
            catch_up: self.catch_up.unwrap_or_default(),
            is_catching_up: false,
            interval: MAX_INTERVAL,
            asked_at: Instant::now(),
        };
        stream::unfold(merged, |mut merged| async {
            Some((merged.next().await?, merged))
        })
        .boxed()
    }
}

/// Feeds an [`Order`] and sends the progress requests that it needs.
struct Merged {
    order: Order,
    requests: mpsc::Sender<pb::WatchRequest>,
    responses: Responses,
    catch_up: Arc<Notify>,
    /// One response does not end this, because the member may not have applied the awaited write yet.
    is_catching_up: bool,
    interval: Duration,
    asked_at: Instant,
}

impl Merged {
    async fn next(&mut self) -> Option<Result<pb::WatchResponse, Status>> {
        while self.order.ready.is_empty() {
            let was_idle = self.order.held.is_empty();
            if was_idle && !self.is_catching_up {
                self.interval = MAX_INTERVAL;
            }
            tokio::select! {
                response = self.responses.next() => {
                    match response? {
                        Ok(response) => self.order.add(response),
                        Err(status) => return Some(Err(status)),
                    }
                    if !self.order.held.is_empty() && (was_idle || !self.order.ready.is_empty()) {
                        self.ask(MIN_INTERVAL);
                    }
                }
                () = self.catch_up.notified() => {
                    self.is_catching_up = true;
                    self.ask(MIN_INTERVAL);
                }
                () = sleep_until(self.asked_at + self.interval) => self.ask(self.interval * 4),
            }
        }
        self.order.ready.pop_front().map(Ok)
    }

    fn ask(&mut self, again_after: Duration) {
        // If the channel is full, the next attempt sends the request.
        let _ = self.requests.try_send(progress_request());
        self.asked_at = Instant::now();
        self.interval = again_after.min(MAX_INTERVAL);
        self.is_catching_up &= self.interval < MAX_INTERVAL;
    }
}

/// Turns the responses of several watches into those of one.
#[derive(Default)]
struct Order {
    /// Number of watches that the server has not confirmed yet.
    unconfirmed: usize,
    /// The first revision that all watches deliver, or 0 while it is unknown.
    start: i64,
    /// The revision up to which events have been released.
    released: i64,
    held: Vec<Event>,
    held_bytes: usize,
    ready: VecDeque<pb::WatchResponse>,
}

impl Order {
    fn new(unconfirmed: usize, start: i64) -> Order {
        Order {
            unconfirmed,
            start,
            ..Order::default()
        }
    }

    fn add(&mut self, response: pb::WatchResponse) {
        let current = response.header.unwrap_or_default().revision;
        if response.canceled {
            self.ready.push_back(response);
        } else if response.created {
            self.unconfirmed = self.unconfirmed.saturating_sub(1);
            if self.unconfirmed == 0 {
                if self.start == 0 {
                    self.start = current + 1;
                }
                self.ready.push_back(response);
            }
        } else if !response.events.is_empty() {
            self.hold(response.events, current);
        } else if self.unconfirmed == 0 && current > self.released {
            self.release(response, current);
        }
    }

    fn hold(&mut self, mut events: Vec<Event>, current: i64) {
        events.retain(|event| revision(event) >= self.start);
        self.held_bytes += events.iter().map(Message::encoded_len).sum::<usize>();
        // Older releases of etcd may report progress too early. As after a compaction, the caller must then
        // read the current state.
        if self.held_bytes > MAX_HELD_BYTES || events.iter().any(|event| revision(event) <= self.released) {
            self.ready.push_back(pb::WatchResponse {
                canceled: true,
                compact_revision: current,
                ..Default::default()
            });
        }
        self.held.extend(events);
    }

    fn release(&mut self, progress: pb::WatchResponse, up_to: i64) {
        self.released = up_to;
        self.held.sort_by_key(revision);
        let complete = self.held.partition_point(|event| revision(event) <= up_to);
        let events: Vec<Event> = self.held.drain(..complete).collect();
        self.held_bytes -= events.iter().map(Message::encoded_len).sum::<usize>();
        if !events.is_empty() {
            self.ready.push_back(pb::WatchResponse {
                events,
                ..progress.clone()
            });
        }
        self.ready.push_back(progress);
    }
}

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

#[cfg(test)]
mod tests {
    use cfgstore_proto::mvccpb::KeyValue;

    use super::*;

    fn response(revision: i64, events: &[i64]) -> pb::WatchResponse {
        let event = |&mod_revision| Event {
            kv: Some(KeyValue {
                mod_revision,
                ..Default::default()
            }),
            ..Default::default()
        };
        pb::WatchResponse {
            header: Some(pb::ResponseHeader {
                revision,
                ..Default::default()
            }),
            events: events.iter().map(event).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn revisions_are_released_whole_and_in_order() {
        let created = |revision| pb::WatchResponse {
            created: true,
            ..response(revision, &[])
        };
        let mut order = Order::new(2, 0);
        let mut add = |response| {
            order.add(response);
            Vec::from_iter(order.ready.drain(..))
        };
        assert_eq!(add(created(1)), []);
        assert_eq!(add(created(2)), [created(2)]);
        assert_eq!(add(response(6, &[2, 4, 6])), []);
        assert_eq!(add(response(4, &[3, 4])), []);
        assert_eq!(add(response(5, &[])), [response(5, &[3, 4, 4]), response(5, &[])]);
        assert!(add(response(6, &[5]))[0].canceled, "the progress was premature");
    }

    #[test]
    fn held_events_are_bounded() {
        let mut large = response(1, &[1]);
        large.events[0].kv.as_mut().unwrap().value = vec![0; MAX_HELD_BYTES].into();
        let mut order = Order::new(0, 1);
        order.add(large);
        assert!(order.ready[0].canceled);
    }
}
