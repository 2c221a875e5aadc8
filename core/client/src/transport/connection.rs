//! Connections whose errors report whether the request was sent.
//!
//! A write must not be sent twice. tonic's channel buffers requests, reconnects implicitly and does not
//! report whether a request was sent, so this crate uses hyper directly.
//!
//! A connection uses HTTP/2, or [`Frames`] where a host's socket offers them. Frames carry one unary call at a time. So
//! the first stream, or the first call that overlaps another, opens a second socket for HTTP/2.

use std::error::Error as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_proto::{frames, rpc};
use cfgstore_tls::{Connector, HandshakeError};
use cfgstore_vocabulary::etcd::EtcdError;
use futures_util::FutureExt;
use futures_util::future::{self, BoxFuture};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, HeaderValue, Request, Response, Uri};

use crate::fork::SocketFd;
use crate::settings::credentials::TlsOptions;
use crate::settings::options::Options;
use crate::trace;
use crate::transport::endpoint::{Endpoint, Socket};
use crate::transport::first_read::{AlertFlag, FirstRead, Speaks};
use crate::transport::frames::Frames;
use crate::transport::refusal::{Effect, Failure, TransportError};
use crate::transport::tls::NonVectoredSocket;
use crate::transport::token::{LoginToken, TOKEN_HEADER, has_token};
use crate::transport::yielding_socket::YieldBeforeWrite;

/// HTTP/2 receive windows, in bytes.
#[derive(Clone, Copy)]
struct Windows {
    stream: u32,
    connection: u32,
}

impl Windows {
    /// Lets a large response arrive without waiting for window updates. `h2` ends a connection when the bookkeeping
    /// for its unread frames exceeds half of its window, which must not happen before a watch has filled its own.
    const OWN: Windows = Windows {
        stream: 4 << 20,
        connection: 128 << 20,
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

/// Request header that carries the client's self-reported name.
const CLIENT_NAME_HEADER: &str = "cfgstore-client-name";
const CLIENT_NAME_MAX_BYTES: usize = 128;

/// Returns whether the server refused the stream without processing it, for example at its connection limit or
/// because it stops. `h2` reports a server's GOAWAY only to the streams after the last one that it has processed.
fn was_refused(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>());
    cause.is_some_and(|cause| {
        cause.reason() == Some(h2::Reason::REFUSED_STREAM) || (cause.is_go_away() && cause.is_remote())
    })
}

/// A socket with or without TLS. The trait object keeps HTTP/2 from being compiled for each.
trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// A request that waits for the head of its response.
pub(crate) type Sending = BoxFuture<'static, std::result::Result<Response<Body>, TransportError>>;

type Http2 = http2::SendRequest<Body>;

/// Opens HTTP/2 when it is first needed. Any call that waits for it drives it, because another one may be paused.
type LateHttp2 = future::Shared<BoxFuture<'static, std::result::Result<Http2, String>>>;

/// The protocols that a new connection may use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocols {
    /// All calls use [`Connection::socket`].
    Http2,
    FramesIfOffered,
}

#[derive(Clone)]
enum Link {
    Http2(Http2),
    Frames(Arc<Frames>, LateHttp2),
}

/// One connection to one endpoint. Cheap to clone; closed when the last clone and the last call on it are
/// gone.
#[derive(Clone)]
pub(crate) struct Connection {
    link: Link,
    shared: Arc<Shared>,
    /// The token that requests on this clone carry.
    token: Option<Arc<LoginToken>>,
    /// Further headers for requests on this clone.
    metadata: Option<Arc<HeaderMap>>,
}

struct Shared {
    endpoint: Endpoint,
    origin: Uri,
    client_name: Option<HeaderValue>,
    socket: Arc<SocketFd>,
    last_response: Arc<Mutex<Option<Instant>>>,
    alert: AlertFlag,
    /// Whether the server is known not to be too old.
    has_checked_version: AtomicBool,
}

impl Connection {
    /// Boxed, so that the HTTP/2 connection is compiled in this crate and not again in each that makes calls.
    pub fn open<'a>(
        endpoint: &'a Endpoint,
        setup: &'a Setup,
        protocols: Protocols,
    ) -> BoxFuture<'a, std::io::Result<Connection>> {
        Connection::open_unboxed(endpoint, setup, protocols).boxed()
    }

    async fn open_unboxed(
        endpoint: &Endpoint,
        setup: &Setup,
        protocols: Protocols,
    ) -> std::io::Result<Connection> {
        let socket = setup.connect(endpoint).await?;
        let second = Arc::new(socket.second_fd()?);
        let alert = AlertFlag::default();
        let link = if protocols == Protocols::FramesIfOffered && socket.offers_frames() {
            let connecting = setup.connect(endpoint);
            let http2 = async { start_http2(Box::new(connecting.await?), Windows::OWN, false).await };
            let http2 = http2.map(|opened| opened.map_err(|error| error.to_string()));
            Link::Frames(Arc::new(Frames::start(second.clone())), http2.boxed().shared())
        } else {
            Link::Http2(open_http2(socket, endpoint, setup, &alert).await?)
        };
        let origin = endpoint
            .origin()
            .parse()
            .unwrap_or_else(|_| Uri::from_static("http://localhost"));
        let shared = Shared {
            endpoint: endpoint.clone(),
            origin,
            client_name: setup.client_name.clone(),
            socket: second,
            last_response: Arc::default(),
            alert,
            has_checked_version: AtomicBool::new(false),
        };
        Ok(Connection {
            link,
            shared: Arc::new(shared),
            token: None,
            metadata: None,
        })
    }

    pub fn with_token(self, token: Arc<LoginToken>) -> Connection {
        let token = Some(token);
        Connection { token, ..self }
    }

    /// Adds headers to each request. A token among them replaces the client's own.
    pub fn with_metadata(mut self, metadata: Option<Arc<HeaderMap>>) -> Connection {
        if metadata.as_deref().is_some_and(has_token) {
            self.token = None;
        }
        Connection { metadata, ..self }
    }

    pub fn token(&self) -> Option<&HeaderValue> {
        self.token.as_ref()?.header.as_ref()
    }

    pub fn without_token(self) -> Connection {
        Connection { token: None, ..self }
    }

    /// Classifies a failed call. If the server rejected the client's token, the next call logs in again.
    pub fn failure(&self, status: &Status) -> Failure {
        self.check_token(Failure::of(status))
    }

    /// Like [`Connection::failure`], for a failure that was reported inside a stream.
    pub fn check_token(&self, mut failure: Failure) -> Failure {
        match &self.token {
            Some(token) if failure.needs_login() || failure.is(EtcdError::NoUser) => {
                token.reject();
                failure.effect = Effect::NotDone;
            }
            // Only the owner of a token can replace it.
            None if failure.needs_login() && self.metadata.as_deref().is_some_and(has_token) => {
                failure.effect = Effect::Refused;
            }
            _ => {}
        }
        failure
    }

    pub fn is_closed(&self) -> bool {
        match &self.link {
            Link::Http2(http2) => http2.is_closed(),
            Link::Frames(frames, http2) => {
                let opened = http2.peek();
                frames.is_closed()
                    || opened.is_some_and(|opened| opened.as_ref().map_or(true, Http2::is_closed))
            }
        }
    }

    /// Returns the time since the server last responded to a call, if it ever has.
    pub fn idle_for(&self) -> Option<Duration> {
        self.shared
            .last_response
            .lock()
            .ignore_poison()
            .map(|at| at.elapsed())
    }

    /// Forgets the responses so far, so that the connection is tested like a new one.
    pub fn untested(self) -> Connection {
        *self.shared.last_response.lock().ignore_poison() = None;
        self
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

    pub fn has_checked_version(&self) -> bool {
        self.shared.has_checked_version.load(Ordering::Relaxed)
    }

    pub fn set_version_checked(&self) {
        self.shared.has_checked_version.store(true, Ordering::Relaxed);
    }

    /// Sends a request without checking the server's version.
    pub fn send(&mut self, mut request: Request<Body>) -> Sending {
        let headers = request.headers_mut();
        headers.insert(
            "user-agent",
            HeaderValue::from_static(concat!("cfgstore/", env!("CARGO_PKG_VERSION"))),
        );
        if let Some(name) = &self.shared.client_name {
            headers.insert(CLIENT_NAME_HEADER, name.clone());
        }
        if let Some(token) = self.token() {
            headers.insert(TOKEN_HEADER, token.clone());
        }
        if let Some(metadata) = &self.metadata {
            headers.extend(HeaderMap::clone(metadata));
        }
        let context = trace::current().inspect(|context| context.add_to(headers));
        let traced_origin = context.map(|_| self.origin());
        let (alert, last_response) = (self.shared.alert.clone(), self.shared.last_response.clone());
        let response = match &mut self.link {
            Link::Http2(http2) => send_over_http2(http2, request, alert).left_future(),
            Link::Frames(frames, http2) => {
                send_in_frames_if_possible(frames.clone(), http2.clone(), request, alert)
                    .boxed()
                    .right_future()
            }
        };
        Box::pin(async move {
            let mut response = response.await?;
            *last_response.lock().ignore_poison() = Some(Instant::now());
            if let Some(origin) = traced_origin {
                // The span of an agent names the member that responded.
                response.extensions_mut().insert(origin);
            }
            Ok(response)
        })
    }
}

/// Starts TLS if the endpoint has it, and then HTTP/2.
async fn open_http2(
    socket: Socket,
    endpoint: &Endpoint,
    setup: &Setup,
    alert: &AlertFlag,
) -> std::io::Result<Http2> {
    let (socket, acceptance): (Box<dyn Transport>, _) = match endpoint {
        Endpoint::Tcp(member) if member.tls => {
            let stream = setup
                .connector()?
                .connect(&member.host, NonVectoredSocket(socket))
                .await?;
            let (socket, acceptance) = FirstRead::new(stream, Speaks::Tls);
            (Box::new(socket), Some(acceptance))
        }
        Endpoint::Tcp(_) => {
            let (socket, acceptance) =
                FirstRead::new(socket, Speaks::Plain([setup.alert.clone(), alert.clone()]));
            (Box::new(socket), setup.alert.is_set().then_some(acceptance))
        }
        Endpoint::Unix(_) => (Box::new(socket), None),
    };
    let (socket, windows): (Box<dyn Transport>, _) = match setup.forwards {
        true => (Box::new(YieldBeforeWrite::new(socket)), Windows::FORWARDED),
        false => (socket, Windows::OWN),
    };
    let http2 = start_http2(socket, windows, !endpoint.is_unix()).await?;
    if let Some(acceptance) = acceptance {
        acceptance.wait().await?;
    }
    Ok(http2)
}

async fn start_http2(
    socket: Box<dyn Transport>,
    windows: Windows,
    sends_pings: bool,
) -> std::io::Result<Http2> {
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        // A late response to a cancelled call counts as an error, for the lifetime of the connection.
        .max_local_error_reset_streams(None)
        .initial_stream_window_size(windows.stream)
        .initial_connection_window_size(windows.connection);
    if sends_pings {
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
    Ok(requests)
}

fn send_over_http2(
    http2: &mut Http2,
    request: Request<Body>,
    alert: AlertFlag,
) -> impl Future<Output = std::result::Result<Response<Body>, TransportError>> + use<> {
    http2.try_send_request(request).map(move |result| match result {
        Ok(response) => Ok(response.map(Body::new)),
        Err(_) if alert.is_set() => Err(TransportError {
            sent: false,
            cause: HandshakeError::tls_required().to_string(),
        }),
        Err(mut error) => Err(TransportError {
            sent: error.take_message().is_none() && !was_refused(error.error()),
            cause: crate::transport::refusal::root_cause(error.error()),
        }),
    })
}

async fn send_in_frames_if_possible(
    frames: Arc<Frames>,
    http2: LateHttp2,
    request: Request<Body>,
    alert: AlertFlag,
) -> std::result::Result<Response<Body>, TransportError> {
    let row = rpc::row_of(request.uri().path());
    if row.is_some_and(|row| frames::can_carry(&rpc::RPCS[row]))
        && let Some(turn) = frames.turn()
    {
        return turn.call(request).await;
    }
    let mut http2 = http2
        .await
        .map_err(|cause| TransportError { sent: false, cause })?;
    send_over_http2(&mut http2, request, alert).await
}

/// The client options that apply to each connection.
pub(crate) struct Setup {
    /// Whether the endpoint is the client's private agent.
    is_private: bool,
    /// The connections carry the calls of other processes.
    pub forwards: bool,
    may_spawn: bool,
    client_name: Option<HeaderValue>,
    pub connect_timeout: Duration,
    tls: TlsOptions,
    connector: OnceLock<Connector>,
    alert: AlertFlag,
}

impl Setup {
    pub fn new(options: &Options, may_spawn: bool) -> Setup {
        Setup {
            is_private: options.has_private_agent(),
            forwards: false,
            may_spawn,
            client_name: client_name(&options.client_name),
            connect_timeout: options.connect_timeout,
            tls: options.tls.clone(),
            connector: OnceLock::new(),
            alert: AlertFlag::default(),
        }
    }

    fn connect(&self, endpoint: &Endpoint) -> impl Future<Output = std::io::Result<Socket>> + use<> {
        let endpoint = endpoint.clone();
        let (may_spawn, limit, is_private) = (self.may_spawn, self.connect_timeout, self.is_private);
        async move {
            let socket = endpoint.connect(may_spawn, limit).await?;
            if is_private {
                socket.check_private()?;
            }
            Ok(socket)
        }
    }

    /// Reads the TLS files at first use, so that a client of a unix socket never needs them.
    fn connector(&self) -> std::io::Result<&Connector> {
        if let Some(connector) = self.connector.get() {
            return Ok(connector);
        }
        let connector = Connector::new(&self.tls).map_err(std::io::Error::other)?;
        Ok(self.connector.get_or_init(|| connector))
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
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{UnixListener, UnixStream};

    use super::*;

    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    const SETTINGS: u8 = 4;
    const GOAWAY: u8 = 7;

    /// A server that is scripted frame by frame.
    struct Server(UnixStream);

    impl Server {
        async fn connect() -> (Server, Connection) {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("s");
            let listener = UnixListener::bind(&path).unwrap();
            let mut setup = Setup::new(&Options::default(), false);
            setup.is_private = false;
            let connection = Connection::open(&Endpoint::Unix(path), &setup, Protocols::FramesIfOffered)
                .await
                .unwrap();
            let mut server = Server(listener.accept().await.unwrap().0);
            server.0.read_exact(&mut [0; 24]).await.unwrap();
            server.send(SETTINGS, 0, b"").await;
            // The client's settings, and its acknowledgement.
            server.receive(SETTINGS).await;
            server.receive(SETTINGS).await;
            (server, connection)
        }

        async fn send(&mut self, kind: u8, stream: u32, payload: &[u8]) {
            let flags = if kind == HEADERS { 4 } else { 0 };
            let head = [0, 0, payload.len() as u8, kind, flags];
            let frame = [&head[..], &stream.to_be_bytes(), payload].concat();
            self.0.write_all(&frame).await.unwrap();
        }

        async fn respond(&mut self, stream: u32) {
            self.send(HEADERS, stream, b"\x88").await;
        }

        /// Returns the stream of the next frame of this kind.
        async fn receive(&mut self, kind: u8) -> u32 {
            loop {
                let mut head = [0; 9];
                self.0.read_exact(&mut head).await.unwrap();
                self.0.read_exact(&mut vec![0; head[2].into()]).await.unwrap();
                if head[3] == kind {
                    return u32::from_be_bytes(head[5..].try_into().unwrap());
                }
            }
        }
    }

    fn call(connection: &mut Connection) -> Sending {
        connection.send(Request::post("http://localhost/").body(Body::empty()).unwrap())
    }

    #[tokio::test]
    async fn a_call_that_crosses_the_closing_of_its_connection_was_not_processed() {
        for has_arrived in [true, false] {
            let (mut server, mut connection) = Server::connect().await;
            let processed = call(&mut connection);
            let last = server.receive(HEADERS).await;
            let crossing = call(&mut connection);
            if has_arrived {
                server.receive(HEADERS).await;
            }
            server
                .send(GOAWAY, 0, &[last.to_be_bytes(), [0; 4]].concat())
                .await;
            drop(server);
            assert!(!crossing.await.unwrap_err().sent, "{has_arrived}");
            assert!(processed.await.unwrap_err().sent);
        }
    }

    #[tokio::test]
    async fn late_responses_and_unread_events_do_not_end_the_connection() {
        let (mut server, mut connection) = Server::connect().await;
        for _ in 0..2_000 {
            let cancelled = call(&mut connection);
            let stream = server.receive(HEADERS).await;
            drop(cancelled);
            while server.receive(RESET).await != stream {}
            server.respond(stream).await;
        }
        let (watch, other) = (call(&mut connection), call(&mut connection));
        let streams = [server.receive(HEADERS).await, server.receive(HEADERS).await];
        server.respond(streams[0]).await;
        let _unread = watch.await.unwrap();
        for _ in 0..Windows::OWN.stream / 64 {
            server.send(DATA, streams[0], &[0; 64]).await;
        }
        server.respond(streams[1]).await;
        other.await.unwrap();
    }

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
