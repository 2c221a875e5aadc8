//! Counts calls by method and status code.
//!
//! Each call costs two clock readings and a few atomic increments. Only streams allocate.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use cfgstore_replica::{Histogram, Recorder};
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Response};
use tonic::{Code, Status};

use super::body::{received, sent};
use crate::rpc;

/// Upper bounds of the latency buckets, in seconds: Prometheus' defaults plus shorter ones.
const BOUNDS_SECS: [f64; 15] = [
    0.0001, 0.0003, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];
/// [`BOUNDS_SECS`] in milliseconds.
pub const BOUNDS_MILLIS: [f64; BOUNDS_SECS.len()] = [
    0.1, 0.3, 1.0, 2.5, 5.0, 10.0, 25.0, 50.0, 100.0, 250.0, 500.0, 1_000.0, 2_500.0, 5_000.0, 10_000.0,
];
/// The names of the gRPC status codes, indexed by code.
pub(crate) const CODE_NAMES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// The counters of every method that clients can call.
#[derive(Debug)]
pub struct Calls {
    /// In the order of [`rpc::RPCS`].
    methods: Vec<Counts>,
}

/// The counters of one method.
#[derive(Debug)]
pub struct Counts {
    /// The gRPC path, `/service/method`.
    path: String,
    service_end: usize,
    client_streams: bool,
    server_streams: bool,
    started: AtomicU64,
    handled: [AtomicU64; CODE_NAMES.len()],
    /// The number of messages from clients.
    pub received: AtomicU64,
    /// The number of messages to clients.
    pub sent: AtomicU64,
    /// Latencies of successful and of failed calls. Streams are not included.
    succeeded: Recorder,
    failed: Recorder,
}

impl Calls {
    /// Creates counters at zero for every method.
    #[expect(clippy::new_without_default, reason = "a server creates it once")]
    pub fn new() -> Calls {
        let mut methods: Vec<Counts> = cfgstore_gateway::client_methods()
            .into_iter()
            .map(|(path, method)| Counts {
                path,
                service_end: method.parent_service().full_name().len() + 1,
                client_streams: method.is_client_streaming(),
                server_streams: method.is_server_streaming(),
                started: AtomicU64::default(),
                handled: Default::default(),
                received: AtomicU64::default(),
                sent: AtomicU64::default(),
                succeeded: Recorder::new(&BOUNDS_SECS),
                failed: Recorder::new(&BOUNDS_SECS),
            })
            .collect();
        methods.sort_by_cached_key(|counts| rpc::row_of(&counts.path));
        Calls { methods }
    }

    /// Returns the counters of each method.
    pub fn methods(&self) -> &[Counts] {
        &self.methods
    }

    /// Returns the counters of the method with the given path.
    pub fn of(&self, path: &str) -> Option<&Counts> {
        rpc::row_of(path).map(|at| &self.methods[at])
    }

    /// Counts a call of the method in row `at` of [`rpc::RPCS`], and the messages in its request.
    pub fn start(self: &Arc<Calls>, at: usize, request: &mut Body) -> Running {
        let counts = &self.methods[at];
        counts.started.fetch_add(1, Relaxed);
        if counts.client_streams {
            *request = received(std::mem::take(request), self.clone(), at);
        } else {
            self.count_received(at, 1);
        }
        Running {
            calls: self.clone(),
            at,
            since: Instant::now(),
            outcome: Code::Cancelled,
        }
    }

    pub(crate) fn count_received(&self, at: usize, messages: u64) {
        self.methods[at].received.fetch_add(messages, Relaxed);
    }
}

impl Counts {
    pub(crate) fn service(&self) -> &str {
        &self.path[1..self.service_end]
    }

    /// Returns the method's name without its service.
    pub fn method(&self) -> &str {
        &self.path[self.service_end + 1..]
    }

    /// Returns the `grpc_type` label of go-grpc-prometheus.
    pub fn kind(&self) -> &'static str {
        match (self.client_streams, self.server_streams) {
            (false, false) => "unary",
            (true, false) => "client_stream",
            (false, true) => "server_stream",
            (true, true) => "bidi_stream",
        }
    }

    /// Returns whether neither side streams.
    pub fn is_unary(&self) -> bool {
        !self.client_streams && !self.server_streams
    }

    /// Returns the number of calls that have begun.
    pub fn started(&self) -> u64 {
        self.started.load(Relaxed)
    }

    /// Returns the number of calls that have ended with `code`.
    pub fn handled(&self, code: Code) -> u64 {
        self.handled[code as usize].load(Relaxed)
    }

    /// Returns the number of calls in progress.
    pub fn open(&self) -> u64 {
        let handled: u64 = self.handled.iter().map(|count| count.load(Relaxed)).sum();
        self.started().saturating_sub(handled)
    }

    pub(crate) fn received(&self) -> u64 {
        self.received.load(Relaxed)
    }

    /// Returns the number of messages to clients.
    pub fn sent(&self) -> u64 {
        self.sent.load(Relaxed)
    }

    /// Returns how long the successful or the failed calls took.
    pub fn durations(&self, success: bool) -> Histogram {
        let durations = if success { &self.succeeded } else { &self.failed };
        durations.read()
    }
}

/// A call that has started. It counts as cancelled when it is dropped before its outcome is known.
#[derive(Debug)]
pub struct Running {
    calls: Arc<Calls>,
    at: usize,
    since: Instant,
    outcome: Code,
}

impl Running {
    /// Returns the counters of this call's method.
    #[inline]
    pub fn counts(&self) -> &Counts {
        &self.calls.methods[self.at]
    }

    /// Records the outcome of the call now or, for a stream, when the response ends.
    pub fn end_with(self, response: &mut Response<Body>) {
        // An error response has no message, so its code is in the headers.
        match code_in(response.headers()) {
            Some(code) => self.end(code),
            None if self.counts().server_streams => {
                let body = response.body_mut();
                *body = sent(std::mem::take(body), self);
            }
            None => {
                self.counts().sent.fetch_add(1, Relaxed);
                self.end(Code::Ok);
            }
        }
    }

    /// Records that the call ended with `code`.
    pub fn end(mut self, code: Code) {
        self.outcome = code;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let counts = self.counts();
        counts.handled[self.outcome as usize].fetch_add(1, Relaxed);
        if counts.is_unary() {
            let durations = match self.outcome {
                Code::Ok => &counts.succeeded,
                _ => &counts.failed,
            };
            durations.record(self.since.elapsed());
        }
    }
}

/// Returns the status code in headers or trailers, if present.
pub(crate) fn code_in(headers: &HeaderMap) -> Option<Code> {
    let code = headers.get(Status::GRPC_STATUS)?;
    Some(Code::from_bytes(code.as_bytes()))
}
