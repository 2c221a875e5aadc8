//! The state machine that keeps the stream of a [`Watch`] open, and queues what arrives on it.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::watch_client::WatchClient;
use cfgstore_proto::etcdserverpb::watch_request::RequestUnion;
use cfgstore_vocabulary::StoreRevision;
use futures_util::{Stream as _, StreamExt as _};
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::load::Loaded;
use super::merge::{self, Ranges};
use super::quiet::QuietProgress;
use super::{Watch, WatchSet, events};
use crate::error::{Error, ErrorKind, Result};
use crate::trace;
use crate::transport::call::{Call, on, request_requiring_leader};
use crate::transport::connection::{Connection, jittered};
use crate::transport::refusal::{Effect, Failure};
use crate::transport::replaced;

const BACKOFF_FIRST: Duration = Duration::from_millis(20);
const BACKOFF_LAST: Duration = Duration::from_secs(1);
const QUEUED_REQUESTS: usize = 16;

pub(super) enum State {
    Idle,
    Waiting(Pin<Box<Sleep>>),
    Connecting(Pin<Box<dyn Future<Output = Result<Connection>> + Send>>),
    Loading(Connection, Loading),
    Requesting(Connection, Opening),
    /// The server reported an older revision than was already seen. A linearizable read is checking whether
    /// the member lags or the store was replaced.
    Comparing(Box<OpenStream>, Comparing),
    Open(Box<OpenStream>),
}

type Opening = Pin<Box<dyn Future<Output = std::result::Result<OpenStream, Status>> + Send>>;
type Loading = Pin<Box<dyn Future<Output = std::result::Result<Loaded, Status>> + Send>>;
type Comparing = Pin<Box<dyn Future<Output = std::result::Result<StoreRevision, Status>> + Send>>;

pub(super) struct OpenStream {
    pub connection: Connection,
    responses: merge::Responses,
    /// Dropping it would end the stream.
    requests: mpsc::Sender<pb::WatchRequest>,
    /// `None` if the watch learns of all revisions in another way, or needs no position.
    pub quiet: Option<QuietProgress>,
}

impl Watch {
    /// Advances the state machine by one step. `Ready` does not imply that a result is available.
    pub(super) fn poll_progress(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.failed.is_some() {
            return Poll::Ready(());
        }
        match &mut self.state {
            State::Idle => self.start_connecting(),
            State::Waiting(sleep) => {
                ready!(sleep.as_mut().poll(cx));
                self.state = State::Idle;
            }
            State::Connecting(connecting) => match ready!(connecting.as_mut().poll(cx)) {
                Ok(connection) => self.connected(connection),
                Err(error) => self.connect_failed(error),
            },
            State::Loading(connection, loading) => {
                let loaded = ready!(loading.as_mut().poll(cx));
                let connection = connection.clone();
                match loaded {
                    Ok(loaded) => self.loaded(connection, loaded),
                    Err(status) => self.handle_failure(&connection, &connection.failure(&status)),
                }
            }
            State::Requesting(connection, opening) => match ready!(opening.as_mut().poll(cx)) {
                Ok(stream) => self.state = State::Open(Box::new(stream)),
                Err(status) => {
                    let connection = connection.clone();
                    self.handle_failure(&connection, &connection.failure(&status));
                }
            },
            State::Comparing(stream, comparing) => {
                let compared = ready!(comparing.as_mut().poll(cx));
                let connection = stream.connection.clone();
                self.compared(&connection, compared);
            }
            State::Open(stream) => {
                let Poll::Ready(event) = Pin::new(&mut stream.responses).poll_next(cx) else {
                    return match &mut stream.quiet {
                        Some(quiet) => quiet.poll_request(cx, &stream.requests),
                        None => Poll::Pending,
                    };
                };
                if let (Some(quiet), Some(Ok(response))) = (&mut stream.quiet, &event)
                    && !(response.created || response.canceled)
                {
                    let is_requested = quiet.record(response);
                    self.quiet_until = quiet.confirmed();
                    self.reached = self.reached.max(self.quiet_until);
                    if is_requested {
                        return Poll::Ready(());
                    }
                }
                let connection = stream.connection.clone();
                match event {
                    Some(Ok(response)) => self.handle_response(&connection, response),
                    Some(Err(status)) => self.handle_failure(&connection, &connection.failure(&status)),
                    None => self.handle_failure(
                        &connection,
                        &Failure::of(&Status::unavailable("the stream ended")),
                    ),
                }
            }
        }
        Poll::Ready(())
    }

    fn start_connecting(&mut self) {
        self.opened_at = None;
        if self.times_opened > 0 && !self.must_load {
            self.load = None;
        }
        (self.next_revision, self.quiet_until) = (self.resume_revision(), 0);
        let bound = if self.times_opened > 0 {
            self.client.deadline()
        } else {
            *self
                .connect_deadline
                .get_or_insert_with(|| self.client.deadline())
        };
        let client = self.client.clone();
        self.state = State::Connecting(Box::pin(async move { client.dedicated_connection(bound).await }));
    }

    fn connected(&mut self, connection: Connection) {
        self.state = match self.load.clone() {
            Some(load) if self.must_load => {
                let loading = load.run(self.client.clone(), connection.clone(), self.next_revision);
                State::Loading(connection, Box::pin(loading))
            }
            _ => State::Requesting(connection.clone(), self.request(connection)),
        };
    }

    fn loaded(&mut self, connection: Connection, mut loaded: Loaded) {
        let now = loaded.now;
        if self.cluster_id != 0 && (now.cluster_id != self.cluster_id || now.revision < self.reached) {
            return self.replaced(&connection, now);
        }
        (self.cluster_id, self.reached) = (now.cluster_id, now.revision);

        let pairs = std::mem::take(&mut loaded.pairs);
        if let [(key, range_end)] = &pairs[..] {
            (self.span.key, self.span.range_end, self.ranges) = (key.clone(), range_end.clone(), None);
        } else {
            self.span.key = pairs[0].0.clone();
            self.ranges = Some(Ranges {
                pairs,
                catch_up: None,
            });
        }
        if loaded.has_skipped_history {
            self.load = None;
        }
        loaded.kvs.retain(|kv| self.span.wants(&kv.key));
        let start = std::mem::replace(&mut self.next_revision, loaded.revision + 1);
        self.queue.add_loaded(start, loaded);
        self.must_load = false;
        self.connected(connection);
    }

    fn is_of_all_keys(&self) -> bool {
        self.ranges.is_none() && self.span.key == "\0" && self.span.range_end == "\0"
    }

    fn connect_failed(&mut self, mut error: Error) {
        self.last_error = Some(error.message.clone());
        // This happens when the store starts slowly. The next call may succeed, and `Timeout` would be
        // mistaken for the caller's own timeout.
        if error.kind == ErrorKind::Timeout {
            error.kind = ErrorKind::Unavailable;
        }
        if self.times_opened > 0 && error.retryable() {
            self.wait();
        } else {
            self.state = State::Idle;
            self.connect_deadline = None;
            self.failed = Some(error);
        }
    }

    fn request(&self, connection: Connection) -> Opening {
        let create = pb::WatchCreateRequest {
            key: self.span.key.clone(),
            range_end: self.span.range_end.clone(),
            start_revision: self.next_revision,
            progress_notify: true,
            prev_kv: self.with_previous,
            ..Default::default()
        };
        let (ranges, start) = (self.ranges.clone(), self.next_revision);
        let set = self.set.as_ref().map(WatchSet::begin_stream);
        let to_request = |create| pb::WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        let first_requests = match (&set, &ranges) {
            (Some(set), _) => set.first_request().into_iter().map(to_request).collect(),
            (None, Some(ranges)) => ranges.requests(&create).into_iter().map(to_request).collect(),
            (None, None) => vec![to_request(create)],
        };
        let may_be_quiet = set.is_none() && ranges.is_none() && !self.is_of_all_keys();
        let deadline = self.client.deadline();
        let context = self.trace.clone().filter(|_| self.times_opened == 0);
        Box::pin(async move {
            let (requests, outgoing) = mpsc::channel(first_requests.len().max(QUEUED_REQUESTS));
            for request in first_requests {
                // The channel has room for all of them, so this cannot fail.
                let _ = requests.try_send(request);
            }
            // A member without a leader would stall the watch.
            let request = request_requiring_leader(ReceiverStream::new(outgoing));
            let mut service = on!(WatchClient, connection.clone());
            match timeout_at(deadline, trace::scope(context, service.watch(request))).await {
                Ok(response) => Ok(OpenStream {
                    connection,
                    responses: match (set, ranges, response?.into_inner().boxed()) {
                        (Some(set), _, responses) => set.follow(requests.clone(), responses),
                        (None, Some(ranges), responses) => ranges.merge(start, requests.clone(), responses),
                        (None, None, responses) => responses,
                    },
                    requests,
                    quiet: may_be_quiet.then(QuietProgress::new),
                }),
                Err(_) => Err(Status::unavailable("no response to the request for a watch")),
            }
        })
    }

    fn handle_response(&mut self, connection: &Connection, response: pb::WatchResponse) {
        if response.canceled {
            return self.canceled(connection, &response);
        }
        if self.set.is_some() {
            return self.handle_step_of_set(&response);
        }
        if !response.created {
            self.load = None;
        }
        let header = response.header.unwrap_or_default();
        let current = header.revision;
        if self.verifies_continuity && self.may_have_missed_changes(&response) {
            let message = format!(
                "{} may have missed changes at revision {} of etcd; the current state must be read again",
                self.what, self.next_revision
            );
            return self.fail(Error::new(ErrorKind::Compacted, message));
        }
        if response.created {
            let now = StoreRevision {
                cluster_id: header.cluster_id,
                revision: current,
            };
            if self.cluster_id != 0 && self.cluster_id != now.cluster_id {
                return self.replaced(connection, now);
            }
            if self.cluster_id != 0 && current < self.reached {
                self.compare(connection);
            }
            self.cluster_id = now.cluster_id;
            self.times_opened += 1;
            self.opened_at = Some(current);
            self.last_error = None;
            self.backoff = Duration::ZERO;
            if self.next_revision == 0 {
                self.next_revision = current + 1;
            }
        } else if response.events.is_empty() {
            // A progress report: everything up to its revision has been delivered.
            let reports_progress = self
                .ranges
                .as_ref()
                .is_some_and(|ranges| ranges.catch_up.is_some());
            if reports_progress && current >= self.next_revision {
                self.queue.add_empty(current);
            }
            self.next_revision = self.next_revision.max(current + 1);
        } else {
            self.handle_events(response.events);
        }
        self.reached = self.reached.max(current);
    }

    fn handle_step_of_set(&mut self, response: &pb::WatchResponse) {
        if response.created {
            self.times_opened += 1;
            self.last_error = None;
        } else if response.header.is_some() {
            // Only a stream on which the server responds ends the pauses between attempts.
            self.backoff = Duration::ZERO;
            self.queue.add_empty(0);
        }
    }

    fn may_have_missed_changes(&self, response: &pb::WatchResponse) -> bool {
        if response.created {
            return self.times_opened > 0;
        }
        self.is_of_all_keys() && events::skips_a_revision(self.next_revision, response)
    }

    fn handle_events(&mut self, events: Vec<cfgstore_proto::mvccpb::Event>) {
        // Servers never split a revision across responses, so events before `next_revision` are duplicates.
        let expected = self.next_revision;
        for event in events {
            let Some(kv) = event.kv.as_ref().filter(|kv| kv.mod_revision >= expected) else {
                continue;
            };
            let revision = kv.mod_revision;
            self.next_revision = self.next_revision.max(revision + 1);
            if self.span.wants(&kv.key) {
                self.queue.add(revision, event);
            }
        }
    }

    /// Starts checking whether the whole store, and not only this member, is behind the revisions seen.
    fn compare(&mut self, connection: &Connection) {
        if let State::Open(stream) = std::mem::replace(&mut self.state, State::Idle) {
            let now =
                replaced::read_revision(connection.clone(), self.span.key.clone(), self.client.deadline());
            self.state = State::Comparing(stream, Box::pin(now));
        }
    }

    fn compared(&mut self, connection: &Connection, now: std::result::Result<StoreRevision, Status>) {
        match now {
            Err(status) => self.handle_failure(connection, &connection.failure(&status)),
            Ok(now) if now.cluster_id != self.cluster_id || now.revision < self.reached => {
                self.replaced(connection, now);
            }
            Ok(_) => {
                if let State::Comparing(stream, _) = std::mem::replace(&mut self.state, State::Idle) {
                    self.state = State::Open(stream);
                }
            }
        }
    }

    fn replaced(&mut self, connection: &Connection, now: StoreRevision) {
        self.fail(replaced::error(
            &self.what,
            self.next_revision,
            self.cluster_id,
            connection,
            now,
        ));
    }

    fn canceled(&mut self, connection: &Connection, response: &pb::WatchResponse) {
        if response.compact_revision != 0 {
            if let Some(load) = self.load.as_mut().filter(|load| load.may_skip_history) {
                (load.skips_history, self.must_load) = (true, true);
                return self.connected(connection.clone());
            }
            let message = cause!(
                "{} cannot continue from revision {}: history before {} is gone (compacted)",
                self.what,
                self.next_revision,
                response.compact_revision
            )
            .hint("read the current state and watch from there");
            return self.fail(Error::new(ErrorKind::Compacted, message));
        }
        let reason = &response.cancel_reason;
        if reason.is_empty() {
            return self.fail(Error::invalid(format!(
                "{} was refused by {}",
                self.what,
                connection.endpoint()
            )));
        }
        self.handle_failure(
            connection,
            &connection.check_token(Failure::of_watch_reason(reason)),
        );
    }

    pub(super) fn handle_failure(&mut self, connection: &Connection, failure: &Failure) {
        if !failure.needs_login() {
            self.client.connections().abandon(connection);
        }
        self.last_error = Some(format!("{}: {}", connection.endpoint(), failure.text));
        if failure.effect == Effect::Refused {
            let call = Call::read(&self.what, b"");
            let error = call.error(connection, failure);
            return self.fail(error);
        }
        if self.times_opened == 0 && self.connect_deadline.is_some_and(|at| Instant::now() >= at) {
            let call = Call::read(&self.what, b"");
            let mut error = call.error(connection, failure);
            error.kind = ErrorKind::Unavailable;
            return self.connect_failed(error);
        }
        self.wait();
    }

    fn fail(&mut self, error: Error) {
        self.state = State::Idle;
        self.failed = Some(error);
    }

    fn wait(&mut self) {
        if self.backoff.is_zero() {
            // The first reconnect has no delay.
            self.backoff = BACKOFF_FIRST;
            self.state = State::Idle;
            return;
        }
        self.state = State::Waiting(Box::pin(tokio::time::sleep(jittered(self.backoff))));
        self.backoff = (self.backoff * 2).min(BACKOFF_LAST);
    }
}
