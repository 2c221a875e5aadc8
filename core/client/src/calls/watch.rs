//! Watches: every change in order, across reconnects, without a gap or a duplicate.

mod events;
mod field;
mod load;
mod merge;
mod quiet;
mod set;
mod stream;
mod types;

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_paths::{Layers, path};
use cfgstore_proto::etcdserverpb as pb;
use tokio::sync::Notify;
use tokio::time::Instant;
use tonic::Status;

use crate::client::Client;
use crate::data::keyspace::{Keyspace, Span, printable};
use crate::data::txn::checked_revision;
use crate::error::{Error, ErrorKind, Result};
use crate::trace::{self, TraceContext};
use crate::transport::connection::Connection;
use crate::transport::refusal::Failure;
pub(crate) use events::{Backlog, Decoder, Received};
use field::FieldTracker;
use load::{LayerKeys, Load};
pub(crate) use merge::Ranges;
pub use set::{KeyNews, SetProgress, WatchSet, WatchedKeys};
use stream::State;
pub use types::{Change, ChangeBatch, ChangeKind, WatchOptions};

/// A stream of changes. It reconnects automatically, to another member if there is one, and resumes where it
/// stopped.
///
/// It buffers up to 1,024 revisions or about 8 MiB, and then applies backpressure to the server.
pub struct Watch {
    client: Client,
    decoder: Decoder,
    span: Span,
    /// If set, these ranges are watched instead of `span`.
    ranges: Option<Ranges>,
    /// If set, its members are watched instead of `span`.
    set: Option<WatchSet>,
    /// What the watch may have to read first. `None` once it is under way.
    load: Option<Load>,
    must_load: bool,
    /// A revision up to which the last stream had nothing to deliver. See [`quiet::QuietProgress`].
    quiet_until: i64,
    with_previous: bool,
    /// See [`Watch::verify_continuity`].
    verifies_continuity: bool,
    what: String,
    /// The trace in which the watch was created. Only the first opening belongs to it.
    trace: Option<TraceContext>,
    /// First revision not received yet, or 0 if unknown before the first response.
    next_revision: i64,
    /// Id of the watched cluster, or 0 if unknown before the first response.
    cluster_id: u64,
    /// The highest revision that this store is known to have reached. A watch may begin beyond it.
    reached: i64,
    /// The store's revision when it accepted the current stream.
    opened_at: Option<i64>,
    state: State,
    backoff: Duration,
    /// Deadline for the first connection. Later reconnects are retried indefinitely.
    connect_deadline: Option<Instant>,
    times_opened: u64,
    /// Latest connection error. Cleared when the watch opens.
    last_error: Option<String>,
    queue: Backlog,
    failed: Option<Error>,
    /// The error was returned once. Later calls return it again, but it no longer wakes event loops.
    failure_reported: bool,
}

impl Watch {
    pub(crate) fn new(client: Client, options: WatchOptions) -> Result<Watch> {
        checked_revision(options.from_revision)?;
        let span_in = |keyspace: &Keyspace, start: &[u8]| -> Result<Span> {
            if options.single {
                return Ok(Span {
                    key: keyspace.key(start)?,
                    range_end: Bytes::new(),
                    hides_reserved: false,
                });
            }
            let mut span = keyspace.below(start)?;
            span.hides_reserved &= !options.with_reserved;
            Ok(span)
        };
        let layers = match options.layers.clone() {
            Some(layers) => layers,
            None => Layers::single(client.keyspace().joined(b"")?.to_vec()),
        };
        let keyspace = client.keyspace().of_layers(layers.prefixes());
        let name = &options.start[..];
        let may_be_field = options.with_fields && !name.ends_with(b"/") && path::parent(name).is_some();

        let mut span = span_in(&keyspace, name)?;
        let mut layer_keys = Vec::new();
        for prefix in layers.prefixes().chunks(1) {
            let layer = keyspace.of_layers(prefix);
            let part = span_in(&layer, name)?;
            span.hides_reserved |= part.hides_reserved;
            let mut documents = Vec::new();
            if may_be_field {
                for (key, _path) in path::documents(name) {
                    documents.push(layer.joined(key)?);
                }
            }
            layer_keys.push(LayerKeys {
                watched: (part.key, part.range_end),
                documents,
            });
        }
        let ranges = (layer_keys.len() > 1).then(|| Ranges {
            pairs: layer_keys.iter().map(|layer| layer.watched.clone()).collect(),
            catch_up: None,
        });
        Ok(Watch {
            client,
            decoder: Decoder {
                keyspace,
                field: may_be_field.then(|| FieldTracker::new(name, !options.single, layers)),
                first_revision: options.from_revision,
            },
            span,
            ranges,
            set: options.set.clone(),
            load: Some(Load {
                layers: layer_keys,
                may_skip_history: options.may_skip_history,
                skips_history: options.skips_history,
            }),
            must_load: may_be_field || options.skips_history,
            quiet_until: 0,
            with_previous: options.with_previous,
            verifies_continuity: false,
            what: format!("watch of {}", printable(name)),
            trace: trace::current(),
            next_revision: options.from_revision,
            cluster_id: options.cluster_id,
            // A caller that passes a cluster id has read that cluster up to the start revision.
            reached: match options.cluster_id {
                0 => 0,
                _ => options.from_revision - 1,
            },
            opened_at: None,
            state: State::Idle,
            backoff: Duration::ZERO,
            connect_deadline: None,
            times_opened: 0,
            last_error: None,
            queue: Backlog::default(),
            failed: None,
            failure_reported: false,
        })
    }

    /// Watches the keys of `range`, without applying the client's prefix.
    pub(crate) fn as_is(client: Client, range: &pb::RangeRequest, from_revision: i64) -> Result<Watch> {
        let mut watch = Watch::new(
            client,
            WatchOptions::prefix("")
                .with_reserved()
                .from_revision(from_revision),
        )?;
        (watch.span.key, watch.span.range_end) = (range.key.clone(), range.range_end.clone());
        Ok(watch)
    }

    pub(crate) fn of_ranges(client: Client, ranges: Ranges) -> Result<Watch> {
        let (first_key, _) = ranges
            .pairs
            .first()
            .ok_or_else(|| Error::invalid("the watch has no range"))?;
        let mut watch = Watch::new(client, WatchOptions::prefix("").with_reserved())?;
        // The check for a replaced store reads this key.
        watch.span.key = first_key.clone();
        watch.ranges = Some(ranges);
        Ok(watch)
    }

    /// Makes the watch fail with [`ErrorKind::Compacted`] where etcd may lose changes without an error.
    ///
    /// That is so after a reconnect, because a restored etcd keeps its cluster id and may have passed the
    /// watch's revision again. Releases before 3.4.34 and 3.5.16 also drop a deletion at the compacted
    /// revision, which a watch of all keys sees as a revision without events.
    pub fn verify_continuity(&mut self) {
        self.verifies_continuity = true;
    }

    /// Returns the changes of the next revision. This method is cancel-safe.
    ///
    /// # Errors
    /// Returns [`ErrorKind::Compacted`] if undelivered changes were compacted or the store was replaced. This
    /// error and rejections by the server are permanent. Returns [`ErrorKind::Unavailable`] if no server was
    /// ever reached, in which case the next call tries again.
    pub async fn next(&mut self) -> Result<ChangeBatch> {
        std::future::poll_fn(|cx| self.poll_next(cx)).await
    }

    /// Waits until a server has confirmed the watch, after which no change can be missed. This method is
    /// cancel-safe.
    ///
    /// # Errors
    /// See [`Watch::next`].
    pub async fn opened(&mut self) -> Result<()> {
        std::future::poll_fn(|cx| {
            while self.times_opened == 0 {
                if let Some(error) = self.take_failure() {
                    return Poll::Ready(Err(error));
                }
                ready!(self.poll_progress(cx));
            }
            Poll::Ready(Ok(()))
        })
        .await
    }

    /// Polling version of [`Watch::next`].
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<ChangeBatch>> {
        let received = ready!(self.poll_received(cx));
        Poll::Ready(received.map(|received| self.decoder.decode(received)))
    }

    /// Like [`Watch::poll_next`], but does not decrypt sealed values, which could block the thread.
    pub(crate) fn poll_received(&mut self, cx: &mut Context<'_>) -> Poll<Result<Received>> {
        loop {
            if let Some(taken) = self.take_received() {
                return Poll::Ready(taken);
            }
            ready!(self.poll_progress(cx));
        }
    }

    /// Returns the revision at which a new watch must start to receive all undelivered changes, or 0 if it is
    /// not known yet.
    pub fn position(&self) -> i64 {
        self.queue.first_revision().unwrap_or(self.resume_revision())
    }

    fn resume_revision(&self) -> i64 {
        match self.quiet_until {
            0 => self.next_revision,
            quiet_until => self.next_revision.max(quiet_until + 1),
        }
    }

    /// Returns the cluster id that [`Watch::position`] refers to, or 0 if the position is a future revision.
    pub(crate) fn position_cluster_id(&self) -> u64 {
        if self.position() <= self.reached + 1 {
            self.cluster_id
        } else {
            0
        }
    }

    pub(crate) fn decoder(&self) -> &Decoder {
        &self.decoder
    }

    /// Returns whether the watch must be polled to send a change of its set.
    pub(crate) fn has_requests(&self) -> bool {
        self.set.as_ref().is_some_and(WatchSet::has_requests)
    }

    /// Returns the id of the watched cluster, or 0 if it is not known yet.
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// Returns whether the watch is connected and confirmed by the server.
    pub fn is_open(&self) -> bool {
        matches!(self.state, State::Open(_)) && self.times_opened > 0
    }

    /// Returns whether the watch is open and has received what it missed while it reconnected. A link that loses large
    /// packets passes only the confirmation. This suits only a watch that sees every revision.
    pub fn has_caught_up(&self) -> bool {
        self.is_open()
            && self
                .opened_at
                .is_some_and(|revision| self.next_revision > revision)
    }

    /// Moves to another member if the watch uses the one at this address.
    pub fn leave(&mut self, member: &str) {
        let used = self
            .connection()
            .filter(|used| used.endpoint().to_string() == member);
        if let Some(connection) = used.cloned() {
            self.handle_failure(
                &connection,
                &Failure::of(&Status::unavailable("it does not respond")),
            );
        }
    }

    /// Reconnects if the client has [moved](Client::move_to_leader) to another member.
    pub fn follow_move(&mut self) {
        let connections = self.client.connections();
        if self
            .connection()
            .is_some_and(|used| connections.has_moved_from(used))
        {
            self.state = State::Idle;
        }
    }

    /// Returns the latest connection error while the watch is not open.
    pub fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    /// Returns how often a server has accepted the watch, which it does again after each reconnect.
    pub fn times_opened(&self) -> u64 {
        self.times_opened
    }

    /// Returns a buffered batch or error without waiting.
    pub(crate) fn take(&mut self) -> Option<Result<ChangeBatch>> {
        let received = self.take_received()?;
        Some(received.map(|received| self.decoder.decode(received)))
    }

    fn take_received(&mut self) -> Option<Result<Received>> {
        if let Some(received) = self.queue.pop() {
            return Some(Ok(received));
        }
        self.take_failure().map(Err)
    }

    fn take_failure(&mut self) -> Option<Error> {
        let error = self.failed.clone()?;
        self.failure_reported = self.has_fatal_error();
        if !self.failure_reported {
            self.failed = None;
        }
        Some(error)
    }

    fn has_fatal_error(&self) -> bool {
        self.failed
            .as_ref()
            .is_some_and(|error| error.kind != ErrorKind::Unavailable)
    }

    pub(crate) fn has_result(&self) -> bool {
        !self.queue.is_empty() || self.failed.is_some()
    }

    /// Returns whether an event loop should be woken.
    pub(crate) fn needs_wakeup(&self) -> bool {
        !self.queue.is_empty() || (self.failed.is_some() && !self.failure_reported)
    }

    /// Returns whether receiving is paused until the caller takes a result.
    pub(crate) fn is_full(&self) -> bool {
        self.failed.is_some() || self.queue.is_full()
    }

    /// Buffers available responses without waiting, until the watch is full. Returns whether it made
    /// progress.
    pub(crate) fn fill(&mut self, cx: &mut Context<'_>) -> bool {
        let mut progressed = false;
        while !self.is_full() && self.poll_progress(cx).is_ready() {
            progressed = true;
        }
        progressed
    }

    /// Returns the current connection, if any.
    pub(crate) fn connection(&self) -> Option<&Connection> {
        match &self.state {
            State::Loading(connection, _) | State::Requesting(connection, _) => Some(connection),
            State::Comparing(stream, _) | State::Open(stream) => Some(&stream.connection),
            State::Idle | State::Waiting(_) | State::Connecting(_) => None,
        }
    }

    /// Returns the delay after which the watch must be polled even if no data arrives.
    pub(crate) fn next_poll_after(&self) -> Option<Duration> {
        match &self.state {
            _ if self.failed.is_some() => None,
            State::Idle => Some(Duration::ZERO),
            State::Waiting(sleep) => Some(sleep.deadline().saturating_duration_since(Instant::now())),
            State::Connecting(_) => Some(Duration::from_millis(10)),
            State::Loading(..) | State::Requesting(..) | State::Comparing(..) => {
                Some(Duration::from_millis(100))
            }
            // The server may ignore the request that releases the events of several ranges.
            State::Open(_) if self.ranges.is_some() => Some(merge::MAX_INTERVAL),
            State::Open(stream) => match &stream.quiet {
                Some(quiet) => Some(quiet.next_request_after()),
                // Polling sends the pings that detect a dead peer.
                None => (!stream.connection.endpoint().is_unix()).then_some(Duration::from_secs(5)),
            },
        }
    }
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watch")
            .field("what", &self.what)
            .field("next_revision", &self.next_revision)
            .finish()
    }
}

impl Client {
    /// Watches keys. Connects at the first [`Watch::next`].
    pub fn watch(&self, options: WatchOptions) -> Result<Watch> {
        Watch::new(self.clone(), options)
    }

    /// Watches several disjoint ranges, given in etcd's notation and without the client's prefix. It delivers
    /// whole revisions in order, at the cost of one more round trip for each change.
    ///
    /// Revisions that changed only other keys arrive as empty batches: twice a second, and without delay
    /// after `catch_up` is notified.
    pub fn watch_ranges(&self, pairs: Vec<(Bytes, Bytes)>, catch_up: Arc<Notify>) -> Result<Watch> {
        let catch_up = Some(catch_up);
        Watch::of_ranges(self.clone(), Ranges { pairs, catch_up })
    }
}
