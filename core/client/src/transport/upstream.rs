//! Forwards calls unchanged from a host's agent to the members.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_http::observe_body;
use cfgstore_proto::ErrorCode;
use http_body_util::Full;
use hyper::body::Body as HttpBody;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::codegen::http::header::{CONNECTION, CONTENT_LENGTH, HOST};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{HeaderMap, Method, Request, Response, Uri, Version};
use tonic::{Code, Status};

use crate::error::{Error, ErrorKind};
use crate::message::Message;
use crate::settings::options::{LONGEST_WAIT, Options};
use crate::transport::call::MAX_REJECTED_TOKENS;
use crate::transport::connection::Connection;
use crate::transport::connections::Connections;
use crate::transport::pin::ClusterPin;
use crate::transport::refusal::{Effect, Failure, TransportError};
use crate::transport::token::has_token;

/// If a caller cancels after waiting this long, the member may be stuck, so the next call goes to another
/// member.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);

/// Starts an agent's error for a request that reached no member.
const NOTHING_SENT_PREFIX: &str = "cfgstore agent: nothing was sent: ";
/// Starts an agent's error when its TLS handshake failed with every member.
pub const TLS_FAILED: &str = "cfgstore agent: TLS: ";

/// The path of the login call, which never carries the forwarder's token.
pub const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";

/// Forwards gRPC calls of any service to the members, without decoding them.
///
/// A call is retried on another member only if it is a read or definitely had no effect. Each member is tried
/// once, because the caller has its own retry loop. A call that reached no member fails with `Unavailable`
/// and a code that the client core recognizes as safe to retry.
///
/// A call without a token of its own is made as the user of [`Options::credentials`].
#[derive(Clone)]
pub struct Forwarder {
    shared: Arc<Shared>,
}

struct Shared {
    /// Time to connect to one member.
    connect_timeout: Duration,
    login_timeout: Duration,
    calls: Connections,
    /// Streams use a separate connection, so that slow readers cannot starve unary calls.
    streams: Connections,
}

impl Forwarder {
    /// Creates a forwarder to the members in `options`. [`Options::connect_timeout`] applies to each member.
    pub fn new(options: &Options, cluster: &ClusterPin) -> Forwarder {
        let connections = || {
            Connections::new(options, true)
                .for_forwarding()
                .pinned_to(cluster.clone())
                .without_retries()
        };
        let calls = connections();
        let login_timeout = match options.credentials {
            Some(_) => options.call_timeout.min(LONGEST_WAIT),
            None => Duration::ZERO,
        };
        Forwarder {
            shared: Arc::new(Shared {
                connect_timeout: options.connect_timeout,
                login_timeout,
                streams: connections().with_login_of(&calls),
                calls,
            }),
        }
    }

    /// Forwards a unary call that does not wait for other clients. `retryable` means that the call changes
    /// nothing, so it may be repeated even if the outcome of an attempt is unknown.
    pub async fn call(
        &self,
        path: &PathAndQuery,
        headers: &HeaderMap,
        message: Bytes,
        retryable: bool,
    ) -> Response<Body> {
        let connections = &self.shared.calls;
        // Allow one extra attempt, because the shared connection may have been closed unnoticed.
        let mut attempts = connections.endpoints().len() + 1;
        let mut rejected_tokens = 0;
        let is_own = is_own_call(path, headers);
        if let Err(error) = connections.test_shared(self.deadline()).await {
            return not_connected(&error);
        }
        loop {
            let mut connection = match connections.shared(self.deadline()).await {
                Ok(connection) if is_own => connection,
                Ok(connection) => connection.without_token(),
                Err(error) => return not_connected(&error),
            };
            let request = request(&connection, path, headers, Body::new(Full::new(message.clone())));
            let mut guard = StallGuard::of(connections, &connection);
            let response = connection.send(request).await;
            guard.disarm();
            let failure = match &response {
                Err(error) => Some(Failure::of_transport(error)),
                Ok(response) => Status::from_header_map(response.headers())
                    .filter(|status| status.code() != Code::Ok)
                    .map(|status| connection.failure(&status)),
            };
            let needs_login = failure.as_ref().is_some_and(Failure::needs_login);
            rejected_tokens += usize::from(needs_login);
            if needs_login && is_own && rejected_tokens < MAX_REJECTED_TOKENS {
                continue;
            }
            attempts -= 1;
            let retry = !needs_login
                && failure.as_ref().is_some_and(|failure| {
                    failure.effect == Effect::NotDone || (retryable && failure.read_may_succeed_elsewhere())
                });
            if retry || failure.is_some_and(|failure| failure.broken) {
                connections.abandon(&connection);
            }
            if !retry || attempts == 0 {
                return match response {
                    Ok(response) => response,
                    Err(error) => broken(&connection, &error),
                };
            }
        }
    }

    /// Forwards a call that streams or waits for other clients.
    pub async fn stream<B>(&self, request_head: (&PathAndQuery, &HeaderMap), messages: B) -> Response<Body>
    where
        B: HttpBody<Data = Bytes> + Send + 'static,
        B::Error: Into<tonic::codegen::StdError>,
    {
        let (path, headers) = request_head;
        let mut connection = match self.shared.streams.shared_for_stream(self.deadline()).await {
            Ok(connection) if is_own_call(path, headers) => connection,
            Ok(connection) => connection.without_token(),
            Err(error) => return not_connected(&error),
        };
        let request = request(&connection, path, headers, Body::new(messages));
        match connection.send(request).await {
            Ok(response) => {
                if Status::from_header_map(response.headers())
                    .is_some_and(|status| status.code() == Code::Unavailable)
                {
                    self.shared.streams.abandon(&connection);
                }
                response.map(|body| guarded(body, self.clone(), connection))
            }
            Err(error) => {
                self.shared.streams.abandon(&connection);
                broken(&connection, &error)
            }
        }
    }

    fn deadline(&self) -> Instant {
        let members = self.shared.calls.endpoints().len() as u32;
        Instant::now() + self.shared.connect_timeout * members + self.shared.login_timeout
    }
}

/// Returns whether a call is made with the forwarder's token, rather than with the caller's credentials.
fn is_own_call(path: &PathAndQuery, headers: &HeaderMap) -> bool {
    !has_token(headers) && path.path() != AUTHENTICATE
}

fn request(connection: &Connection, path: &PathAndQuery, headers: &HeaderMap, body: Body) -> Request<Body> {
    let mut parts = connection.origin().into_parts();
    parts.path_and_query = Some(path.clone());
    let mut request = Request::new(body);
    *request.method_mut() = Method::POST;
    *request.version_mut() = Version::HTTP_2;
    // An origin with a path is always a URI.
    *request.uri_mut() = Uri::from_parts(parts).unwrap_or_else(|_| connection.origin());
    *request.headers_mut() = headers.clone();
    for own in [HOST, CONNECTION, CONTENT_LENGTH] {
        request.headers_mut().remove(own);
    }
    request
}

/// Returns an agent's error for a request that reached no member. `cause` is the code of the connection error.
pub fn not_sent(reason: impl Into<Message>, cause: Option<ErrorCode>) -> Status {
    // `cfgctl doctor` has a specific remedy for this cause.
    let code = cause.filter(|code| *code == ErrorCode::AuthDisabled);
    let message = Message::new(NOTHING_SENT_PREFIX).followed_by("", reason.into());
    code.unwrap_or(ErrorCode::NotSent)
        .attach(message.into_status(Code::Unavailable))
}

/// Returns whether an error comes from [`not_sent`].
pub fn is_not_sent(status: &Status) -> bool {
    let failure = Failure::of(status);
    failure.code.is_some() && failure.effect == Effect::NotDone
}

fn not_connected(error: &Error) -> Response<Body> {
    if error.kind == ErrorKind::Unauthenticated {
        let error = error.clone().explained("cfgstore agent");
        return error.to_status(Code::Unauthenticated).into_http();
    }
    if error.kind == ErrorKind::Tls {
        let message = Message::new(TLS_FAILED).followed_by("", error.exact());
        let status = message.into_status(Code::FailedPrecondition);
        return error
            .code
            .unwrap_or(ErrorCode::TlsFailed)
            .attach(status)
            .into_http();
    }
    not_sent(error.exact(), error.code).into_http()
}

fn broken(connection: &Connection, error: &TransportError) -> Response<Body> {
    let message = format!("{}: {error}", connection.endpoint());
    if error.sent {
        Status::unavailable(format!("cfgstore agent: {message}")).into_http()
    } else {
        not_sent(&message, None).into_http()
    }
}

/// Abandons the connection if the caller cancels after waiting for at least `STALL_THRESHOLD`.
struct StallGuard<'a> {
    connections: &'a Connections,
    connection: Option<Connection>,
    since: Instant,
}

impl<'a> StallGuard<'a> {
    fn of(connections: &'a Connections, connection: &Connection) -> StallGuard<'a> {
        StallGuard {
            connections,
            connection: Some(connection.clone()),
            since: Instant::now(),
        }
    }

    fn disarm(&mut self) {
        self.connection = None;
    }
}

impl Drop for StallGuard<'_> {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take()
            && self.since.elapsed() >= STALL_THRESHOLD
        {
            self.connections.abandon(&connection);
        }
    }
}

/// Wraps the body of a stream. If it ends with `Unavailable`, for example because the member has no leader, later
/// streams go to another member.
fn guarded(body: Body, forwarder: Forwarder, connection: Connection) -> Body {
    Body::new(observe_body(body, move |frame| {
        let unavailable = match frame {
            Some(Ok(frame)) => frame
                .trailers_ref()
                .and_then(Status::from_header_map)
                .is_some_and(|status| status.code() == Code::Unavailable),
            Some(Err(_)) => true,
            None => false,
        };
        if unavailable {
            forwarder.shared.streams.abandon(&connection);
        }
    }))
}
