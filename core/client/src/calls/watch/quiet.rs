//! Keeps the position of a quiet watch up to date.
//!
//! A watch that receives no events does not learn that the store moves on. If the store then compacts those revisions,
//! the watch cannot resume after a reconnect, although it has missed nothing. etcd and cfgstore 0.6.0 report progress
//! only every ten minutes by themselves, so the watch asks for it.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::watch_request::RequestUnion;
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep};

const INTERVAL: Duration = Duration::from_secs(2);
/// The watch id in the response to a progress request.
pub(super) const ALL_WATCHES: i64 = -1;

pub(super) struct QuietProgress {
    next_request: Pin<Box<Sleep>>,
    /// The revision of the latest response. Older releases of etcd may send it ahead of events, so it counts only once
    /// another response has followed without an event in between.
    reported: i64,
    confirmed: i64,
}

impl QuietProgress {
    pub fn new() -> QuietProgress {
        QuietProgress {
            next_request: Box::pin(sleep(INTERVAL)),
            reported: 0,
            confirmed: 0,
        }
    }

    /// Sends a progress request when it is due.
    pub fn poll_request(
        &mut self,
        cx: &mut Context<'_>,
        requests: &mpsc::Sender<pb::WatchRequest>,
    ) -> Poll<()> {
        ready!(self.next_request.as_mut().poll(cx));
        self.next_request.as_mut().reset(Instant::now() + INTERVAL);
        // If the channel is full, the next attempt sends the request.
        let _ = requests.try_send(progress_request());
        Poll::Ready(())
    }

    pub fn next_request_after(&self) -> Duration {
        self.next_request
            .deadline()
            .saturating_duration_since(Instant::now())
    }

    /// Takes note of events or progress, and returns whether the response is that to a request.
    pub fn record(&mut self, response: &pb::WatchResponse) -> bool {
        if !response.events.is_empty() {
            (self.reported, self.confirmed) = (0, 0);
            return false;
        }
        if response.watch_id != ALL_WATCHES {
            return false;
        }
        let revision = response.header.unwrap_or_default().revision;
        self.confirmed = std::mem::replace(&mut self.reported, revision);
        true
    }

    /// Returns a revision up to which no event is outstanding, or 0.
    pub fn confirmed(&self) -> i64 {
        self.confirmed
    }
}

pub(super) fn progress_request() -> pb::WatchRequest {
    pb::WatchRequest {
        request_union: Some(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})),
    }
}
