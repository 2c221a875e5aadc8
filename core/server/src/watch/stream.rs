//! The response stream of one `Watch` call.
//!
//! Requests are read and history is scanned only when the transport polls for the next response. A slow
//! client therefore costs no more than its bounded queue.

use std::collections::{HashMap, VecDeque};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use cfgstore_proto::etcdserverpb as pb;
use futures_util::Stream;
use pb::watch_request::RequestUnion;
use pb::{WatchCreateRequest, WatchRequest, WatchResponse};
use rand::Rng;
use tokio::time::Interval;
use tonic::{Status, Streaming};

use super::catch_up::{Reader, Step};
use super::fragment;
use super::hub::Admission;
use super::queue::{Item, Queue};
use super::rights::Rights;
use super::spec::Spec;
use crate::context::Context;
use crate::errors;
use crate::service::LargeMessageSignal;
use crate::tasks::ticks;

/// The watch id in responses that reject a watch or apply to all watches.
const NO_WATCH_ID: i64 = -1;

/// One stream of watches.
pub(crate) struct WatchStream {
    ctx: Arc<Context>,
    rights: Rights,
    /// Number of forbidden watches whose cancellation is still in the queue.
    unreported: usize,
    requests: Streaming<WatchRequest>,
    /// The client has closed its side of the stream. Its watches continue.
    requests_ended: bool,
    queue: Arc<Queue>,
    watches: HashMap<i64, Watch>,
    /// Watches that are behind, served in turn.
    behind: VecDeque<i64>,
    /// Whether history or the queue is served in this turn. They alternate.
    turn_of_behind: bool,
    /// The unsent fragments of the current response.
    fragments: VecDeque<WatchResponse>,
    large_message: LargeMessageSignal,
    next_watch_id: i64,
    progress: Option<Interval>,
    stopped: Pin<Box<dyn Future<Output = ()> + Send>>,
    ended: bool,
}

struct Watch {
    admission: Admission,
    spec: Arc<Spec>,
    /// Reads history while the watch is behind.
    reader: Reader,
    /// Whether events were sent since the last progress notification was due.
    had_events: bool,
}

impl WatchStream {
    pub(super) fn new(
        ctx: Arc<Context>,
        rights: Rights,
        queue: Queue,
        requests: Streaming<WatchRequest>,
        large_message: LargeMessageSignal,
    ) -> WatchStream {
        WatchStream {
            stopped: Box::pin(ctx.stop.stopped()),
            ctx,
            rights,
            unreported: 0,
            requests,
            requests_ended: false,
            queue: Arc::new(queue),
            watches: HashMap::new(),
            behind: VecDeque::new(),
            turn_of_behind: false,
            fragments: VecDeque::new(),
            large_message,
            next_watch_id: 0,
            progress: None,
            ended: false,
        }
    }

    // ---- requests ----

    fn handle(&mut self, request: WatchRequest) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.create(&request),
            Some(RequestUnion::CancelRequest(request)) => self.cancel(request.watch_id, String::new()),
            Some(RequestUnion::ProgressRequest(_)) => self.progress_of_all(),
            // As in etcd, unknown requests from newer clients are ignored.
            None => {}
        }
    }

    fn create(&mut self, request: &WatchCreateRequest) {
        let spec = Arc::new(Spec::new(request));
        let state = self.ctx.member.state();
        let created = self.admit(request, &spec);
        let (watch_id, admission) = match created {
            Ok(created) => created,
            Err(cancel_reason) => {
                return self.respond(WatchResponse {
                    header: Some(self.ctx.header(state.revision())),
                    watch_id: NO_WATCH_ID,
                    created: true,
                    canceled: true,
                    cancel_reason,
                    ..Default::default()
                });
            }
        };
        // Queue the confirmation before the hub can queue any event.
        self.respond(WatchResponse {
            header: Some(self.ctx.header(state.revision())),
            watch_id,
            created: true,
            ..Default::default()
        });
        let start = match spec.start_revision {
            0 => state.revision() + 1,
            revision => revision,
        };
        if !self.ctx.hub.sync(&admission, &spec, watch_id, start, &self.queue) {
            self.queue.push(Item::Behind {
                watch_id,
                hub_id: admission.id(),
                next_revision: start,
            });
        }
        if spec.progress_notify && self.progress.is_none() {
            self.progress = Some(progress_timer(self.ctx.config.watch_progress_notify_interval));
        }
        self.watches.insert(
            watch_id,
            Watch {
                admission,
                spec,
                reader: Reader::new(start),
                had_events: false,
            },
        );
    }

    /// Assigns an id and registers the watch with the hub, or returns the reason for rejecting it.
    fn admit(&mut self, request: &WatchCreateRequest, spec: &Spec) -> Result<(i64, Admission), String> {
        self.rights.check(&self.ctx, spec.keys())?;
        if spec.keys().is_empty() {
            return Err(errors::EMPTY_WATCH_RANGE.to_owned());
        }
        let limit = self.ctx.config.max_watches_per_stream;
        if self.watches.len() >= limit {
            return Err(format!(
                "cfgstore: this stream has {limit} watches, the most allowed; open another stream"
            ));
        }
        let watch_id = match request.watch_id {
            0 => {
                while self.watches.contains_key(&self.next_watch_id) {
                    self.next_watch_id += 1;
                }
                self.next_watch_id += 1;
                self.next_watch_id - 1
            }
            chosen if self.watches.contains_key(&chosen) => return Err(errors::DUPLICATE_WATCH_ID.to_owned()),
            chosen => chosen,
        };
        let admission = self.ctx.hub.admit().map_err(errors::too_many_watches)?;
        Ok((watch_id, admission))
    }

    fn cancel(&mut self, watch_id: i64, cancel_reason: String) {
        if self.watches.remove(&watch_id).is_none() {
            return;
        }
        self.behind.retain(|id| *id != watch_id);
        self.respond(WatchResponse {
            header: Some(self.ctx.current_header()),
            watch_id,
            canceled: true,
            cancel_reason,
            ..Default::default()
        });
    }

    /// Cancels the watches whose keys the caller may no longer read.
    fn cancel_forbidden(&mut self) -> Result<(), Status> {
        if !self.rights.refresh(&self.ctx)? {
            return Ok(());
        }
        let refusal =
            |(id, watch): (&i64, &Watch)| Some((*id, self.rights.check(&self.ctx, watch.spec.keys()).err()?));
        let forbidden: Vec<_> = self.watches.iter().filter_map(refusal).collect();
        self.unreported += forbidden.len();
        // Otherwise each cancellation would search this list.
        let mut behind = std::mem::take(&mut self.behind);
        for (watch_id, reason) in forbidden {
            self.cancel(watch_id, reason);
        }
        behind.retain(|id| self.watches.contains_key(id));
        self.behind = behind;
        Ok(())
    }

    fn respond(&self, response: WatchResponse) {
        self.queue.push(Item::Response(response));
    }

    // ---- progress ----

    /// Responds to a progress request if all watches are synced. Otherwise the request is ignored.
    fn progress_of_all(&mut self) {
        let state = self.ctx.member.state();
        if self.watches.is_empty() {
            return self.respond(self.progress_response(NO_WATCH_ID, state.revision()));
        }
        self.ctx.hub.dispatch(&state);
        let mut revision = None;
        for watch in self.watches.values() {
            match self.ctx.hub.progress(&watch.admission) {
                Some(reached) => revision = Some(revision.map_or(reached, |least: i64| least.min(reached))),
                None => return,
            }
        }
        if let Some(revision) = revision {
            self.respond(self.progress_response(NO_WATCH_ID, revision));
        }
    }

    /// Sends progress notifications to the idle watches that requested them.
    fn progress_is_due(&mut self) {
        let mut responses = Vec::new();
        for (watch_id, watch) in &mut self.watches {
            if !watch.spec.progress_notify {
                continue;
            }
            if !std::mem::replace(&mut watch.had_events, false)
                && let Some(revision) = self.ctx.hub.progress(&watch.admission)
            {
                responses.push((*watch_id, revision));
            }
        }
        for (watch_id, revision) in responses {
            self.respond(self.progress_response(watch_id, revision));
        }
    }

    fn progress_response(&self, watch_id: i64, revision: i64) -> WatchResponse {
        WatchResponse {
            header: Some(self.ctx.header(revision)),
            watch_id,
            ..Default::default()
        }
    }

    // ---- events ----

    /// Processes the next item in the queue and returns its response, if it has one.
    fn take_from_queue(&mut self) -> Option<WatchResponse> {
        match self.queue.pop()? {
            Item::Response(response) => Some(response),
            Item::Events {
                watch_id,
                hub_id,
                revision,
                events,
            } => {
                let watch = self.watch_of(watch_id, hub_id)?;
                watch.had_events = true;
                let spec = watch.spec.clone();
                self.events(watch_id, &spec, revision, events)
            }
            Item::Behind {
                watch_id,
                hub_id,
                next_revision,
            } => {
                self.watch_of(watch_id, hub_id)?.reader = Reader::new(next_revision);
                self.behind.push_back(watch_id);
                None
            }
        }
    }

    /// Returns the watch for which an item was queued. `hub_id` is compared because a client can cancel a
    /// watch and reuse its id.
    fn watch_of(&mut self, watch_id: i64, hub_id: u64) -> Option<&mut Watch> {
        self.watches
            .get_mut(&watch_id)
            .filter(|watch| watch.admission.id() == hub_id)
    }

    fn events(
        &mut self,
        watch_id: i64,
        spec: &Spec,
        revision: i64,
        events: Vec<cfgstore_proto::mvccpb::Event>,
    ) -> Option<WatchResponse> {
        let response = WatchResponse {
            header: Some(self.ctx.header(revision)),
            watch_id,
            events,
            ..Default::default()
        };
        if !spec.fragment {
            return Some(response);
        }
        self.fragments = fragment::split(response, self.ctx.config.max_wire_bytes());
        self.fragments.pop_front()
    }

    /// Serves the watch whose turn it is from history.
    fn take_from_history(&mut self) -> Option<WatchResponse> {
        let watch_id = self.behind.pop_front()?;
        let watch = self.watches.get_mut(&watch_id)?;
        let state = self.ctx.member.state();
        match watch.reader.step(&state, &watch.spec) {
            // The watch keeps its turn, so that a stream holds at most one incomplete response.
            Step::Unfinished => {
                self.behind.push_front(watch_id);
                None
            }
            Step::Large => {
                self.behind.push_front(watch_id);
                self.large_message.raise();
                None
            }
            Step::Compacted { compact_revision } => {
                self.watches.remove(&watch_id);
                // The header has no revision, which would imply that the events up to it were delivered.
                Some(WatchResponse {
                    header: Some(self.ctx.header(0)),
                    watch_id,
                    canceled: true,
                    compact_revision,
                    ..Default::default()
                })
            }
            Step::Read {
                events,
                next_revision,
            } => {
                let spec = watch.spec.clone();
                let caught_up = next_revision > state.revision()
                    && self
                        .ctx
                        .hub
                        .sync(&watch.admission, &spec, watch_id, next_revision, &self.queue);
                if !caught_up {
                    self.behind.push_back(watch_id);
                }
                if events.is_empty() {
                    return None;
                }
                watch.had_events = true;
                self.events(watch_id, &spec, next_revision - 1, events)
            }
        }
    }

    // ---- the stream ----

    /// Handles at most one request and returns whether there was one.
    fn poll_requests(&mut self, cx: &mut TaskContext<'_>) -> Result<bool, Status> {
        if self.requests_ended {
            return Ok(false);
        }
        match Pin::new(&mut self.requests).poll_next(cx) {
            Poll::Pending => Ok(false),
            Poll::Ready(None) => {
                self.requests_ended = true;
                Ok(false)
            }
            Poll::Ready(Some(request)) => {
                self.handle(request?);
                Ok(true)
            }
        }
    }

    fn poll_progress(&mut self, cx: &mut TaskContext<'_>) {
        while let Some(progress) = &mut self.progress {
            match progress.poll_tick(cx) {
                Poll::Ready(_) => self.progress_is_due(),
                Poll::Pending => return,
            }
        }
    }

    /// Returns the next response that the caller may see.
    fn poll_permitted(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<WatchResponse, Status>> {
        self.rights.wake_on_change(cx);
        self.cancel_forbidden()?;
        loop {
            // Clients merge a fragment with the next message, so a response that has begun is completed.
            let has_begun = !self.fragments.is_empty();
            let response = std::task::ready!(self.poll_response(cx))?;
            if self.unreported > 0 && response.events.is_empty() && !response.created {
                // A progress notification would claim that the withheld events were delivered.
                if !response.canceled {
                    continue;
                }
                self.unreported -= usize::from(!response.cancel_reason.is_empty());
            }
            if has_begun || response.events.is_empty() {
                return Poll::Ready(Ok(response));
            }
            // The events may be newer than the previous check.
            self.cancel_forbidden()?;
            if self.watches.contains_key(&response.watch_id) {
                return Poll::Ready(Ok(response));
            }
            self.fragments.clear();
        }
    }

    fn poll_response(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<WatchResponse, Status>> {
        if self.stopped.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(errors::stopped()));
        }
        if let Some(fragment) = self.fragments.pop_front() {
            return Poll::Ready(Ok(fragment));
        }
        // The previous poll announced a large response, so this one runs on a worker thread.
        let first_behind = self.behind.front().and_then(|id| self.watches.get(id));
        if first_behind.is_some_and(|watch| watch.reader.is_large())
            && let Some(response) = self.take_from_history()
        {
            return Poll::Ready(Ok(response));
        }
        self.poll_progress(cx);
        loop {
            // Handle one request per turn, so that requests and events cannot starve each other.
            let had_request = self.poll_requests(cx)?;
            self.turn_of_behind = !self.behind.is_empty() && (!self.turn_of_behind || self.queue.is_empty());
            let response = if self.turn_of_behind {
                self.take_from_history()
            } else {
                self.take_from_queue()
            };
            if let Some(response) = response {
                return Poll::Ready(Ok(response));
            }
            if self.turn_of_behind {
                // This step through history produced no response. Unlike an immediate wake-up, `yield_now` lets
                // the runtime poll its sockets before the next step.
                let _ = pin!(tokio::task::yield_now()).poll(cx);
                return Poll::Pending;
            }
            if !had_request && self.behind.is_empty() && self.queue.wait(cx.waker()) {
                return Poll::Pending;
            }
        }
    }
}

/// Returns a timer with up to 10% jitter, so that streams opened together do not all send at the same time.
fn progress_timer(interval: Duration) -> Interval {
    let period = interval.mul_f64(1.0 + rand::rng().random_range(0.0..0.1));
    let mut ticks = ticks(period);
    ticks.reset();
    ticks
}

impl Stream for WatchStream {
    type Item = Result<WatchResponse, Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.ended {
            return Poll::Ready(None);
        }
        let response = std::task::ready!(this.poll_permitted(cx));
        this.ended = response.is_err();
        Poll::Ready(Some(response))
    }
}
