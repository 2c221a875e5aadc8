//! HTTP/2 connections whose errors report whether the request was sent.
//!
//! A write must not be sent twice. tonic's channel buffers requests, reconnects implicitly and does not
//! report whether a request was sent, so this crate uses hyper directly.

use std::error::Error as _;
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response, Uri};
use tower::Service;

use crate::address::{Address, MemberAddress};
use crate::autostart::Autostart;
use crate::endpoint::Endpoint;
use crate::error::{Error, ErrorKind, Result};
use crate::fork::SocketFd;
use crate::interrupt;
use crate::options::Options;
use crate::pin::ClusterPin;
use crate::trust::UntrustedPath;

/// HTTP/2 receive windows, in bytes.
#[derive(Clone, Copy)]
struct Windows {
    stream: u32,
    connection: u32,
}

impl Windows {
    /// Lets a large response arrive without waiting for window updates.
    const OWN: Windows = Windows {
        stream: 4 << 20,
        connection: 8 << 20,
    };
    /// Keeps thousands of stalled streams from exhausting the connection's window.
    const FORWARDED: Windows = Windows {
        stream: 256 << 10,
        connection: 1 << 30,
    };
}

/// Idle time before a TCP connection with an open call is pinged. etcd requires at least 5 s.
const PING_AFTER: Duration = Duration::from_secs(6);
const PING_TIMEOUT: Duration = Duration::from_secs(4);

const BACKOFF_FIRST: Duration = Duration::from_millis(20);
const BACKOFF_LAST: Duration = Duration::from_millis(500);

/// Request header that carries the client's self-reported name.
const CLIENT_NAME_HEADER: &str = "cfgstore-client-name";
const CLIENT_NAME_MAX_BYTES: usize = 128;

/// A connection failure during a request.
#[derive(Debug)]
pub(crate) struct TransportError {
    /// The request may have reached the server.
    pub sent: bool,
    pub cause: String,
}

impl fmt::Display for TransportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = if self.sent {
            "the connection broke"
        } else {
            "the connection was already closed"
        };
        write!(f, "{what}: {}", self.cause)
    }
}

impl std::error::Error for TransportError {}

/// Returns whether the server refused the stream without processing it, for example at its connection limit.
fn was_refused(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>());
    cause.and_then(h2::Error::reason) == Some(h2::Reason::REFUSED_STREAM)
}

/// One connection to one endpoint. Cheap to clone; closed when the last clone and the last call on it are
/// gone.
#[derive(Clone)]
pub(crate) struct Connection {
    requests: http2::SendRequest<Body>,
    shared: Arc<Shared>,
}

struct Shared {
    endpoint: Endpoint,
    origin: Uri,
    client_name: Option<HeaderValue>,
    socket: Arc<SocketFd>,
}

impl Connection {
    /// Boxed, so that the HTTP/2 connection is compiled in this crate and not again in each that makes calls.
    fn open<'a>(endpoint: &'a Endpoint, setup: &'a Setup) -> BoxFuture<'a, std::io::Result<Connection>> {
        Connection::open_unboxed(endpoint, setup).boxed()
    }

    async fn open_unboxed(endpoint: &Endpoint, setup: &Setup) -> std::io::Result<Connection> {
        let socket = endpoint.connect(setup.may_spawn, setup.connect_timeout).await?;
        let second = socket.second_fd()?;
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .initial_stream_window_size(setup.windows.stream)
            .initial_connection_window_size(setup.windows.connection);
        if !endpoint.is_unix() {
            builder
                .keep_alive_interval(PING_AFTER)
                .keep_alive_timeout(PING_TIMEOUT);
        }
        let (requests, driver) = builder
            .handshake(TokioIo::new(socket))
            .await
            .map_err(std::io::Error::other)?;
        // Errors are reported through the calls on the connection.
        tokio::spawn(driver);
        let origin = format!("http://{}", endpoint.authority())
            .parse()
            .unwrap_or_else(|_| Uri::from_static("http://localhost"));
        let shared = Shared {
            endpoint: endpoint.clone(),
            origin,
            client_name: setup.client_name.clone(),
            socket: Arc::new(second),
        };
        Ok(Connection {
            requests,
            shared: Arc::new(shared),
        })
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.shared.endpoint
    }

    pub fn origin(&self) -> Uri {
        self.shared.origin.clone()
    }

    pub fn socket(&self) -> &Arc<SocketFd> {
        &self.shared.socket
    }

    pub fn is_same(&self, other: &Connection) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }
}

impl Service<Request<Body>> for Connection {
    type Response = Response<Incoming>;
    type Error = TransportError;
    type Future = Pin<Box<dyn Future<Output = std::result::Result<Self::Response, TransportError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::result::Result<(), TransportError>> {
        // A closed connection is reported by `call`, which knows that nothing was sent.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let headers = request.headers_mut();
        headers.insert(
            "user-agent",
            HeaderValue::from_static(concat!("cfgstore/", env!("CARGO_PKG_VERSION"))),
        );
        if let Some(name) = &self.shared.client_name {
            headers.insert(CLIENT_NAME_HEADER, name.clone());
        }
        let response = self.requests.try_send_request(request);
        Box::pin(async move {
            response.await.map_err(|mut error| {
                let sent = error.take_message().is_none() && !was_refused(error.error());
                TransportError {
                    sent,
                    cause: crate::refusal::root_cause(error.error()),
                }
            })
        })
    }
}

/// The client options that apply to each connection.
struct Setup {
    windows: Windows,
    may_spawn: bool,
    client_name: Option<HeaderValue>,
    connect_timeout: Duration,
}

/// The endpoints of a client and its connection to one of them.
pub(crate) struct Connections {
    endpoints: Vec<Endpoint>,
    setup: Setup,
    autostart: Option<Autostart>,
    /// Command that starts the server, for error messages.
    program: String,
    shared: Mutex<Option<Connection>>,
    /// Held while connecting, so that concurrent calls share one new connection.
    connecting: tokio::sync::Mutex<()>,
    /// The endpoint to try first, modulo their number.
    preferred: AtomicUsize,
    /// If set, only servers of this cluster are accepted.
    cluster: Option<ClusterPin>,
    /// Whether unreachable endpoints are tried again until the deadline, rather than each once.
    persistent: bool,
}

impl Connections {
    pub fn new(options: &Options, may_spawn: bool) -> Connections {
        Connections {
            endpoints: Endpoint::of(options),
            setup: Setup {
                windows: Windows::OWN,
                may_spawn,
                client_name: client_name(&options.client_name),
                connect_timeout: options.connect_timeout,
            },
            autostart: Autostart::of(options),
            program: match &options.address {
                Address::Agent(members) => {
                    let urls: Vec<String> = members.iter().map(MemberAddress::url).collect();
                    let dir = options.host_paths();
                    let dir = dir.data_dir().display();
                    format!("cfgstored --endpoints {} --data-dir {dir}", urls.join(","))
                }
                Address::Embedded | Address::Unix(_) | Address::Members(_) => "cfgstored".to_owned(),
            },
            shared: Mutex::default(),
            connecting: tokio::sync::Mutex::default(),
            preferred: AtomicUsize::new(0),
            cluster: None,
            persistent: true,
        }
    }

    /// Treats endpoints of other clusters as unreachable.
    pub fn pinned_to(mut self, cluster: ClusterPin) -> Connections {
        self.cluster = Some(cluster);
        self
    }

    /// Sizes the windows so that a stalled stream does not block the others on its connection.
    pub fn for_slow_readers(mut self) -> Connections {
        self.setup.windows = Windows::FORWARDED;
        self
    }

    /// Tries each endpoint once instead of retrying until the deadline.
    pub fn without_retries(mut self) -> Connections {
        self.persistent = false;
        self
    }

    pub fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    /// Returns the shared connection, reconnecting if it is closed.
    pub async fn shared(&self, deadline: Instant) -> Result<Connection> {
        if let Some(connection) = self.open_shared() {
            return Ok(connection);
        }
        if interrupt::has_interrupted() && self.connecting.try_lock().is_err() {
            // The lock may be held by the interrupted call, which cannot resume until this call returns.
            return self.dedicated(deadline).await;
        }
        let Ok(_connecting) = timeout_at(deadline, self.connecting.lock()).await else {
            return Err(self.unreachable("another call of this client is still connecting", None));
        };
        if let Some(connection) = self.open_shared() {
            return Ok(connection);
        }
        let connection = self.dedicated(deadline).await?;
        *self.shared.lock().ignore_poison() = Some(connection.clone());
        Ok(connection)
    }

    fn open_shared(&self) -> Option<Connection> {
        let mut shared = self.shared.lock().ignore_poison();
        if shared
            .as_ref()
            .is_some_and(|connection| connection.requests.is_closed())
        {
            *shared = None;
        }
        shared.clone()
    }

    /// Stops using a connection for new calls, and tries another endpoint first.
    pub fn abandon(&self, connection: &Connection) {
        let mut shared = self.shared.lock().ignore_poison();
        if shared.as_ref().is_some_and(|shared| shared.is_same(connection)) {
            *shared = None;
        }
        if self.first_endpoint() == connection.endpoint() {
            self.prefer_next();
        }
    }

    fn first_endpoint(&self) -> &Endpoint {
        &self.endpoints[self.preferred.load(Ordering::Relaxed) % self.endpoints.len()]
    }

    fn prefer_next(&self) {
        self.preferred.fetch_add(1, Ordering::Relaxed);
    }

    /// Opens an unshared connection to the first endpoint that is reachable before the deadline.
    pub async fn dedicated(&self, deadline: Instant) -> Result<Connection> {
        let began = Instant::now();
        let mut backoff = BACKOFF_FIRST;
        loop {
            let mut last = None;
            for _ in 0..self.endpoints.len() {
                let endpoint = self.first_endpoint();
                let bound = self
                    .setup
                    .connect_timeout
                    .min(deadline.saturating_duration_since(Instant::now()));
                let error = match timeout(bound, self.open(endpoint)).await {
                    Ok(Ok(connection)) => return Ok(connection),
                    Ok(Err(error)) => error,
                    Err(_) => {
                        std::io::Error::new(std::io::ErrorKind::TimedOut, "the connection attempt timed out")
                    }
                };
                if let Some(error) = permanent_error(endpoint, &error) {
                    return Err(error);
                }
                last = Some((endpoint, error));
                self.prefer_next();
            }
            if let Some(autostart) = &self.autostart {
                autostart.ensure(deadline).await?;
                // The server is ready, so this fails only if it exits immediately.
                if let Ok(Ok(connection)) =
                    timeout_at(deadline, Connection::open(&self.endpoints[0], &self.setup)).await
                {
                    return Ok(connection);
                }
            }
            let next = Instant::now() + jittered(backoff);
            if next >= deadline || !self.persistent {
                let tried = format!("tried for {:.1} s", began.elapsed().as_secs_f64());
                return Err(self.unreachable(&tried, last));
            }
            tokio::time::sleep_until(next).await;
            backoff = (backoff * 2).min(BACKOFF_LAST);
        }
    }

    async fn open(&self, endpoint: &Endpoint) -> std::io::Result<Connection> {
        let connection = Connection::open(endpoint, &self.setup).await?;
        if let Some(cluster) = &self.cluster {
            cluster.check(&connection).await?;
        }
        Ok(connection)
    }

    fn unreachable(&self, tried: &str, last: Option<(&Endpoint, std::io::Error)>) -> Error {
        let named: Vec<String> = self.endpoints.iter().map(Endpoint::to_string).collect();
        let cause = match last {
            Some((endpoint, error)) if self.endpoints.len() > 1 => format!(" (last, {endpoint}: {error})"),
            Some((_, error)) => format!(": {error}"),
            None => String::new(),
        };
        let next = match self.endpoints[0] {
            Endpoint::Unix(_) if self.autostart.is_none() => {
                format!("; start {}, or turn autostart on", self.program)
            }
            Endpoint::Unix(_) => String::new(),
            Endpoint::Tcp(_) => "; are the members running, and is the address right?".to_owned(),
        };
        Error::new(
            ErrorKind::Unavailable,
            format!(
                "cannot reach cfgstored at {}{cause}; {tried}{next}",
                named.join(", ")
            ),
        )
    }
}

/// Returns an error if retrying the connection cannot help.
fn permanent_error(endpoint: &Endpoint, error: &std::io::Error) -> Option<Error> {
    use std::io::ErrorKind as Io;
    if let Some(untrusted) = error
        .get_ref()
        .and_then(|cause| cause.downcast_ref::<UntrustedPath>())
    {
        return Some(Error::new(
            ErrorKind::Denied,
            format!("{endpoint} is not trusted: {untrusted}"),
        ));
    }
    match error.kind() {
        Io::PermissionDenied => Some(Error::new(
            ErrorKind::Denied,
            format!(
                "no permission to connect to {endpoint} as user {}: {error}; add the user to the socket's group",
                crate::sys::effective_user_id()
            ),
        )),
        Io::InvalidInput if endpoint.is_unix() => Some(Error::invalid(format!(
            "{endpoint} cannot be a socket: {error}; its path may have at most 107 bytes"
        ))),
        _ => None,
    }
}

fn client_name(stated: &str) -> Option<HeaderValue> {
    let clean: String = stated
        .chars()
        .map(|c| if c.is_ascii_graphic() || c == ' ' { c } else { '?' })
        .take(CLIENT_NAME_MAX_BYTES)
        .collect();
    let clean = clean.trim();
    if clean.is_empty() {
        None
    } else {
        HeaderValue::from_str(clean).ok()
    }
}

/// Returns a random duration between half of `backoff` and all of it, so that clients do not retry in
/// lockstep.
pub(crate) fn jittered(backoff: Duration) -> Duration {
    let noise = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .map_or(0, |now| {
            now.subsec_nanos() ^ std::process::id().wrapping_mul(0x9e37_79b9)
        });
    let half = backoff / 2;
    half + half.mul_f64(f64::from(noise % 1000) / 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_name_is_sanitized_for_the_header() {
        assert_eq!(client_name(" "), None);
        assert_eq!(client_name("shop\r\nx: y é").unwrap(), "shop??x: y ?");
        assert_eq!(
            client_name(&"n".repeat(300)).unwrap().len(),
            CLIENT_NAME_MAX_BYTES
        );
    }

    #[test]
    fn jitter_is_between_half_and_full_backoff() {
        for _ in 0..100 {
            let waited = jittered(Duration::from_millis(100));
            assert!((50..=100).contains(&waited.as_millis()), "{waited:?}");
        }
    }
}
