//! The response stream of one `Watch` call.
//!
//! Requests are read and history is scanned only when the transport polls for the next response. A slow
//! client therefore costs no more than its bounded queue.

use std::collections::{HashMap, VecDeque};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_host::grpc::Call;
use cfgstore_host::net::caller::WaitingBytes;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_server_base::errors;
use cfgstore_server_base::runtime::ticks;
use futures_util::Stream;
use futures_util::stream::BoxStream;
use pb::watch_request::RequestUnion;
use pb::{WatchCreateRequest, WatchRequest, WatchResponse};
use rand::RngExt;
use tokio::task::{JoinSet, coop};
use tokio::time::Interval;
use tonic::Status;

use super::backlog::Backlog;
use super::catch_up::{LargeRead, Reader, Step};
use super::event::SharedEvent;
use super::hub::Admission;
use super::queue::{Item, Queue};
use super::response;
use super::rights::Rights;
use super::spec::Spec;
use super::wake_flag::WakeFlag;
use crate::context::Context;

/// The watch id in responses that reject a watch or apply to all watches.
const NO_WATCH_ID: i64 = -1;

/// Responses that are ready are sent together, until they reach this size.
const BATCH_BYTES: usize = 32 << 10;

/// The part of a task's budget of 128 operations that one step through history uses.
const HISTORY_STEP_COST: usize = 8;

/// One stream of watches. Each item consists of complete gRPC messages.
pub(crate) struct WatchStream {
    ctx: Arc<Context>,
    rights: Rights,
    /// Number of forbidden watches whose cancellation is still in the queue.
    unreported: usize,
    requests: BoxStream<'static, Result<WatchRequest, Status>>,
    /// The client has closed its side of the stream. Its watches continue.
    requests_ended: bool,
    queue: Arc<Queue>,
    watches: HashMap<i64, Watch>,
    /// Watches that are behind, served in turn.
    behind: VecDeque<i64>,
    /// Whether history or the queue is served in this turn. They alternate.
    turn_of_behind: bool,
    /// Whether the first watch in `behind` has met a large revision, and keeps its turn until it has read that.
    keeps_turn: bool,
    /// The encoded responses of the current poll.
    output: Vec<u8>,
    /// The task that builds a very large response, while the stream waits for it. It runs on its own, so that a
    /// client that stops reading cannot keep a worker reserved. Dropping the set cancels it.
    building: Option<JoinSet<Result<LargeResponse, Status>>>,
    /// Raised by everything except events: requests, changed rights, the progress timer and the shutdown.
    control: Arc<WakeFlag>,
    next_watch_id: i64,
    progress: Option<Interval>,
    /// Set once a watch has asked for progress notifications. See [`Hub::milestones`](super::Hub::milestones).
    milestones: Option<tokio_stream::wrappers::WatchStream<i64>>,
    stopped: Pin<Box<dyn Future<Output = ()> + Send>>,
    ended: bool,
    /// The error that follows the last responses.
    error: Option<Status>,
}

struct LargeResponse {
    watch_id: i64,
    encoded: Vec<u8>,
    next_revision: i64,
}

struct Watch {
    admission: Admission,
    spec: Arc<Spec>,
    /// Reads history while the watch is behind.
    reader: Reader,
    /// Whether events were sent since the last progress notification was due.
    had_events: bool,
    /// A larger response is sent in fragments.
    max_message_bytes: usize,
}

impl WatchStream {
    /// Serves `requests`. Queued events are charged to `connection`.
    pub fn new(
        ctx: Arc<Context>,
        call: Arc<Call>,
        connection: Arc<WaitingBytes>,
        requests: BoxStream<'static, Result<WatchRequest, Status>>,
    ) -> WatchStream {
        let member = ctx.hub.waiting().clone();
        WatchStream {
            stopped: Box::pin(ctx.stop.stopped()),
            rights: Rights::new(&ctx, call),
            ctx,
            unreported: 0,
            requests,
            requests_ended: false,
            queue: Arc::new(Queue::new(Backlog { connection, member })),
            watches: HashMap::new(),
            behind: VecDeque::new(),
            turn_of_behind: false,
            keeps_turn: false,
            output: Vec::new(),
            building: None,
            control: Arc::default(),
            next_watch_id: 0,
            progress: None,
            milestones: None,
            ended: false,
            error: None,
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
        let mut spec = Spec::new(request);
        spec.limited_reader = self.rights.limited_reader(spec.keys());
        let spec = Arc::new(spec);
        let created = self.admit(request, &spec);
        // The admission resumed the hub, so this state has all revisions that the hub skipped.
        let state = self.ctx.member.state();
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
            let milestones = self.ctx.hub.milestones();
            self.milestones = Some(tokio_stream::wrappers::WatchStream::from_changes(milestones));
        }
        // The length prefix of a gRPC message has 32 bits.
        let mut max_message_bytes = u32::MAX as usize;
        if spec.fragment {
            max_message_bytes = max_message_bytes.min(self.ctx.config.max_wire_bytes());
        }
        self.watches.insert(
            watch_id,
            Watch {
                admission,
                spec,
                reader: Reader::new(start),
                had_events: false,
                max_message_bytes,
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
        let admission = self
            .ctx
            .hub
            .admit()
            .map_err(|limit| errors::too_many_watches(limit).to_string())?;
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
        self.queue.push(Item::Response(Box::new(response)));
    }

    // ---- progress ----

    /// Responds to a progress request if all watches are synced. Otherwise the request is ignored.
    fn progress_of_all(&mut self) {
        let state = self.ctx.member.state();
        if self.watches.is_empty() {
            return self.respond(empty_response(&self.ctx, NO_WATCH_ID, state.revision()));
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
            self.respond(empty_response(&self.ctx, NO_WATCH_ID, revision));
        }
    }

    /// Sends progress notifications to the idle watches that requested them. At a milestone, all of those get one.
    fn progress_is_due(&mut self, is_milestone: bool) {
        let mut responses = Vec::new();
        for (watch_id, watch) in &mut self.watches {
            if !watch.spec.progress_notify {
                continue;
            }
            if (is_milestone || !std::mem::replace(&mut watch.had_events, false))
                && let Some(revision) = self.ctx.hub.progress(&watch.admission)
            {
                responses.push((*watch_id, revision));
            }
        }
        for (watch_id, revision) in responses {
            self.respond(empty_response(&self.ctx, watch_id, revision));
        }
    }

    // ---- responses ----

    fn send_item(&mut self, item: Item) -> Result<(), Status> {
        match item {
            Item::Response(response) => self.send_notice(&response),
            Item::Events {
                watch_id,
                hub_id,
                revision,
                events,
            } => self.send_events(watch_id, hub_id, revision, &events)?,
            Item::Behind {
                watch_id,
                hub_id,
                next_revision,
            } => {
                if let Some(watch) = self.watch_of(watch_id, hub_id) {
                    watch.reader = Reader::new(next_revision);
                    self.behind.push_back(watch_id);
                }
            }
        }
        Ok(())
    }

    /// Returns the watch for which an item was queued. `hub_id` is compared because a client can cancel a
    /// watch and reuse its id.
    fn watch_of(&mut self, watch_id: i64, hub_id: u64) -> Option<&mut Watch> {
        self.watches
            .get_mut(&watch_id)
            .filter(|watch| watch.admission.id() == hub_id)
    }

    /// Sends a response without events.
    fn send_notice(&mut self, notice: &WatchResponse) {
        if self.unreported > 0 && !notice.created {
            // A progress notification would claim that the withheld events were delivered.
            if !notice.canceled {
                return;
            }
            self.unreported -= usize::from(!notice.cancel_reason.is_empty());
        }
        response::encode_message(notice, &[], &mut self.output);
    }

    /// Sends events that are complete up to `revision`, if their watch still exists and is permitted.
    fn send_events(
        &mut self,
        watch_id: i64,
        hub_id: u64,
        revision: i64,
        events: &[SharedEvent],
    ) -> Result<(), Status> {
        // The events may be newer than the previous check.
        self.cancel_forbidden()?;
        if let Some(watch) = self.watch_of(watch_id, hub_id) {
            watch.had_events = true;
            let max_bytes = watch.max_message_bytes;
            let head = empty_response(&self.ctx, watch_id, revision);
            response::encode(head, events, max_bytes, &mut self.output);
        }
        Ok(())
    }

    /// Serves the watch whose turn it is from history.
    fn send_history(&mut self) -> Result<(), Status> {
        let next = self.behind.pop_front();
        let Some((watch_id, watch)) = next.and_then(|id| Some((id, self.watches.get_mut(&id)?))) else {
            return Ok(());
        };
        let state = self.ctx.member.state();
        let step = watch.reader.step(&state, &watch.spec);
        self.keeps_turn = false;
        match step {
            // Both steps keep a state alive, and a client that did not read the output would keep it indefinitely.
            // They are therefore repeated after the output has left.
            Step::Unfinished | Step::Large(_) if !self.output.is_empty() => {
                watch.reader.restart();
                self.behind.push_front(watch_id);
                self.keeps_turn = true;
            }
            Step::Unfinished => {
                self.behind.push_front(watch_id);
                self.keeps_turn = true;
            }
            Step::Large(large) => self.build_large(watch_id, *large),
            Step::Compacted { compact_revision } => {
                self.watches.remove(&watch_id);
                // The header has no revision, which would imply that the events up to it were delivered.
                self.send_notice(&WatchResponse {
                    canceled: true,
                    compact_revision,
                    ..empty_response(&self.ctx, watch_id, 0)
                });
            }
            Step::Read {
                events,
                next_revision,
            } => {
                let hub_id = watch.admission.id();
                self.continue_at(watch_id, next_revision, state.revision());
                if !events.is_empty() {
                    self.send_events(watch_id, hub_id, next_revision - 1, &events)?;
                }
            }
        }
        Ok(())
    }

    /// Returns a watch to the hub if it has caught up with `newest_revision`, or else gives it another turn.
    fn continue_at(&mut self, watch_id: i64, next_revision: i64, newest_revision: i64) {
        let Watch { admission, spec, .. } = &self.watches[&watch_id];
        let caught_up = next_revision > newest_revision
            && self
                .ctx
                .hub
                .sync(admission, spec, watch_id, next_revision, &self.queue);
        if !caught_up {
            self.behind.push_back(watch_id);
        }
    }

    fn build_large(&mut self, watch_id: i64, large: LargeRead) {
        let watch = &self.watches[&watch_id];
        let (ctx, spec, max_bytes) = (self.ctx.clone(), watch.spec.clone(), watch.max_message_bytes);
        let build = move || {
            let (events, next_revision) = large.read(&spec);
            let (head, mut encoded) = (empty_response(&ctx, watch_id, next_revision - 1), Vec::new());
            response::encode(head, &events, max_bytes, &mut encoded);
            LargeResponse {
                watch_id,
                encoded,
                next_revision,
            }
        };
        let workers = self.ctx.watch_work.clone();
        let building = self.building.insert(JoinSet::new());
        building.spawn(async move { workers.run_when_free(build).await });
    }

    /// Sends the large response that is being built, if there is one. The output must be empty.
    fn poll_large(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<(), Status>> {
        let Some(building) = &mut self.building else {
            return Poll::Ready(Ok(()));
        };
        let Some(Ok(Ok(large))) = ready!(building.poll_join_next(cx)) else {
            return Poll::Ready(Err(errors::stopped()));
        };
        self.building = None;
        self.cancel_forbidden()?;
        // No request was handled in the meantime, so the id was not reused.
        if let Some(watch) = self.watches.get_mut(&large.watch_id) {
            watch.had_events = true;
            watch.reader = Reader::new(large.next_revision);
            self.output = large.encoded;
            self.continue_at(
                large.watch_id,
                large.next_revision,
                self.ctx.member.state().revision(),
            );
        }
        Poll::Ready(Ok(()))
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
        while let Some(milestones) = &mut self.milestones
            && let Poll::Ready(Some(_)) = Pin::new(milestones).poll_next(cx)
        {
            let is_milestone = true;
            self.progress_is_due(is_milestone);
        }
        while let Some(progress) = &mut self.progress {
            match progress.poll_tick(cx) {
                Poll::Ready(_) => self.progress_is_due(false),
                Poll::Pending => return,
            }
        }
    }

    /// Handles what raised the `control` flag, and returns whether there was a request.
    fn poll_control(&mut self) -> Result<bool, Status> {
        let Some(waker) = self.control.take() else {
            return Ok(false);
        };
        let cx = &mut TaskContext::from_waker(&waker);
        self.rights.wake_on_change(cx);
        self.cancel_forbidden()?;
        if self.stopped.as_mut().poll(cx).is_ready() {
            return Err(errors::stopped());
        }
        self.poll_progress(cx);
        let had_request = self.poll_requests(cx)?;
        if had_request {
            self.control.raise();
        }
        Ok(had_request)
    }

    /// Adds responses to the output until it is full or no further response is ready.
    fn poll_responses(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<(), Status>> {
        ready!(self.poll_large(cx))?;
        self.control.register(cx.waker());
        while self.output.len() < BATCH_BYTES {
            // Handle one request per turn, so that requests and events cannot starve each other.
            let had_request = self.poll_control()?;
            self.turn_of_behind =
                !self.behind.is_empty() && (!self.turn_of_behind || self.keeps_turn || self.queue.is_empty());
            if self.turn_of_behind {
                // The transport polls again as soon as it has queued the output, so only the task's budget ends a
                // run of steps that each produce a response.
                for _ in 0..HISTORY_STEP_COST {
                    ready!(coop::poll_proceed(cx)).made_progress();
                }
                let before = self.output.len();
                self.send_history()?;
                if self.output.len() == before {
                    // This step through history produced no response. Unlike an immediate wake-up, `yield_now`
                    // lets the runtime poll its sockets before the next step.
                    let _ = pin!(tokio::task::yield_now()).poll(cx);
                    return Poll::Pending;
                }
            } else if let Some(item) = self.queue.pop(cx.waker()) {
                self.send_item(item)?;
            } else if !had_request {
                return Poll::Pending;
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// Returns a response without events, which on its own is a progress notification.
fn empty_response(ctx: &Context, watch_id: i64, revision: i64) -> WatchResponse {
    WatchResponse {
        header: Some(ctx.header(revision)),
        watch_id,
        ..Default::default()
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
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if !this.ended
            && let Poll::Ready(Err(error)) = this.poll_responses(cx)
        {
            (this.ended, this.error) = (true, Some(error));
        }
        if !this.output.is_empty() {
            Poll::Ready(Some(Ok(std::mem::take(&mut this.output).into())))
        } else if this.ended {
            Poll::Ready(this.error.take().map(Err))
        } else {
            Poll::Pending
        }
    }
}
