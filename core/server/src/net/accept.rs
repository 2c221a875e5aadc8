//! The accept loop of one listening socket.
//!
//! The first bytes of a connection identify its protocol. HTTP/2 connections go to the gRPC server, and
//! HTTP/1 connections to a separate server. Sharing the port therefore adds no cost to gRPC calls.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_tls::{Alpn, ServerTls};
use futures_util::FutureExt;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::task::JoinSet;
use tokio::task::coop::unconstrained;
use tokio::time::{sleep, timeout};
use tonic::body::Body;

use crate::host::rules::Rules;
use crate::http::{self, HttpService};
use crate::net::LINGER;
use crate::net::authority::Protocol;
use crate::net::connection::Connection;
use crate::net::dropped::{Cause, Dropped};
use crate::net::endpoint::Endpoint;
use crate::net::http2;
use crate::net::listen::Acceptor;
use crate::net::per_address::AddressLimits;
use crate::net::slots::ConnectionSlots;
use crate::role::Role;

/// The frames for an HTTP/2 client that gets no slot: empty SETTINGS, then GOAWAY with REFUSED_STREAM and
/// last stream id 0.
const REFUSAL: &[u8] = b"\0\0\0\x04\0\0\0\0\0\0\0\x08\x07\0\0\0\0\0\0\0\0\0\0\0\0\x07";
/// Time that the client has to read the refusal.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum size of the head of an HTTP/1 request.
const MAX_HEAD_BYTES: usize = 64 * 1024;

/// The services available on one listening socket.
#[derive(Clone)]
pub(super) struct ListenerServices {
    /// Serves HTTP/2 connections. If `None`, they are closed.
    pub http2: Option<Arc<Endpoint>>,
    /// Serves HTTP/1 connections. If `None`, they are closed.
    pub http1: Option<HttpService>,
    /// Limits the number of open connections.
    pub slots: Arc<ConnectionSlots>,
    pub addresses: Arc<AddressLimits>,
    pub dropped: Arc<Dropped>,
    /// `None` if the socket does not serve TLS.
    pub tls: Option<ServerTls>,
    pub serves_plain_text: bool,
    pub is_loopback: bool,
    /// The rules for local processes, if this is the host's socket.
    pub rules: Option<Rules>,
    pub role: Role,
}

impl ListenerServices {
    /// Offers only metrics and health checks, without TLS.
    pub fn for_monitoring(
        role: &Role,
        slots: &Arc<ConnectionSlots>,
        addresses: &Arc<AddressLimits>,
    ) -> ListenerServices {
        ListenerServices {
            http2: None,
            http1: Some(HttpService::for_monitoring(role.clone())),
            slots: slots.clone(),
            addresses: addresses.clone(),
            dropped: Arc::default(),
            tls: None,
            serves_plain_text: true,
            is_loopback: false,
            rules: None,
            role: role.clone(),
        }
    }
}

/// Linux's default limit of a socket's queue. Clients that keep connecting must not delay a stop.
const MAX_QUEUED: usize = 4_096;

/// Accepts connections until the server stops, and then waits for the remaining requests.
pub(super) async fn serve(acceptor: Acceptor, services: ListenerServices) {
    let mut open = JoinSet::new();
    let mut stopped = pin!(services.role.stop().stopped());
    loop {
        tokio::select! {
            () = &mut stopped => break,
            connection = acceptor.accept(&services.slots) => admit(connection, &services, &mut open),
            Some(_) = open.join_next(), if !open.is_empty() => {}
        }
    }
    // Closing the socket resets the connections in its queue, whose clients could not tell whether a write was applied.
    let queued = || unconstrained(acceptor.accept(&services.slots)).now_or_never();
    for connection in std::iter::from_fn(queued).take(MAX_QUEUED) {
        admit(connection, &services, &mut open);
    }
    drop((acceptor, services));
    while open.join_next().await.is_some() {}
}

fn admit(connection: Connection, services: &ListenerServices, open: &mut JoinSet<()>) {
    let from = connection.ip();
    match connection.admit(&services.addresses, services.is_loopback) {
        Some(connection) => drop(open.spawn(dispatch(connection, services.clone()))),
        None => services.dropped.record(Cause::AddressLimit, from),
    }
}

async fn dispatch(mut connection: Connection, services: ListenerServices) {
    if let Some(rules) = &services.rules {
        connection = connection.identified(rules.clone()).await;
    }
    let (slot, from) = (connection.slot().clone(), connection.ip());
    let head_timeout = slot.limit_time(services.role.config().header_timeout);
    let handshake_timeout = slot.limit_time(services.role.config().handshake_timeout);
    let detected = async {
        let opened = open(connection, &services, handshake_timeout, head_timeout).await;
        let opened = opened.inspect_err(|&cause| services.dropped.record(cause, from));
        let (mut connection, protocol) = opened.ok()??;
        // Over HTTP/1, the path of each request determines whether it needs a client slot.
        if protocol == Protocol::Http2 && !slot.wait_for_client_slot().await {
            services.dropped.record(Cause::ConnectionLimit, from);
            refuse_http2(&mut connection).await;
            return None;
        }
        Some((connection, protocol))
    };
    let detected = tokio::select! {
        detected = detected => detected,
        () = services.role.stop().stopped().then(|()| sleep(LINGER)) => return,
    };
    let Some((connection, protocol)) = detected else {
        return;
    };
    match (protocol, services.http2, services.http1) {
        (Protocol::Http2, Some(endpoint), _) => {
            let connection = match &services.role {
                Role::Member(ctx) => connection.batch_writes(ctx.metrics.traffic.clone()),
                Role::Agent(_) => connection,
            };
            if let Err(error) = http2::serve(connection, &endpoint).await {
                tracing::debug!(%error, "a connection over HTTP/2 ended");
            }
        }
        (Protocol::Http1, _, Some(service)) => {
            serve_http1(
                connection,
                service,
                head_timeout,
                &services.role,
                &services.dropped,
            )
            .await;
        }
        (Protocol::Http2, None, _) | (Protocol::Http1, _, None) => {
            tracing::debug!(?protocol, "this socket does not serve the client's protocol");
        }
    }
}

/// Starts TLS if necessary, and detects the protocol. Returns `None` if the client leaves without a request, as a
/// load balancer does that checks the port.
async fn open(
    mut connection: Connection,
    services: &ListenerServices,
    handshake_timeout: Duration,
    head_timeout: Duration,
) -> Result<Option<(Connection, Protocol)>, Cause> {
    let config = services.role.config();
    connection.limit_header_time(config.header_timeout);
    if let Some(tls) = &services.tls {
        let alpn = if services.http2.is_some() {
            Alpn::PreferHttp2
        } else {
            Alpn::Http1
        };
        let handshake = async move {
            if detect(&mut connection).await?.is_none() {
                return Ok(None);
            }
            if connection.requests_tls() || !services.serves_plain_text {
                connection = connection
                    .start_tls(tls, alpn, config.client_tls.cert_auth)
                    .await
                    .map_err(|_| Cause::Tls)?;
                connection.limit_header_time(config.header_timeout);
            }
            Ok(Some(connection))
        };
        match timeout(handshake_timeout, handshake)
            .await
            .map_err(|_| Cause::Timeout)??
        {
            Some(secured) => connection = secured,
            None => return Ok(None),
        }
    }
    let protocol = timeout(head_timeout, detect(&mut connection))
        .await
        .map_err(|_| Cause::Timeout)??;
    Ok(protocol.map(|protocol| (connection, protocol)))
}

async fn detect(connection: &mut Connection) -> Result<Option<Protocol>, Cause> {
    match connection.protocol().await {
        Err(error) if error.kind() == ErrorKind::TimedOut => Err(Cause::Timeout),
        detected => Ok(detected.ok().flatten()),
    }
}

/// Notifies the client that none of its calls was processed, so it can safely retry them, including writes.
async fn refuse_http2(connection: &mut Connection) {
    // The connection is closed in any case.
    let _ = timeout(REFUSAL_TIMEOUT, connection.close_with(REFUSAL)).await;
}

async fn serve_http1(
    connection: Connection,
    service: HttpService,
    head_timeout: Duration,
    role: &Role,
    dropped: &Dropped,
) {
    let connection = connection.with_write_timeout(role.config().unread_response_timeout);
    let (slot, server) = (connection.slot().clone(), role.clone());
    let (peer, from) = (connection.peer(), connection.ip());
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(peer.clone());
        let (service, slot, server) = (service.clone(), slot.clone(), server.clone());
        async move {
            let came_to_reserve = slot.is_reserve();
            if !http::is_monitoring(request.uri().path()) {
                let has_slot = tokio::select! {
                    biased;
                    has_slot = slot.wait_for_client_slot() => has_slot,
                    () = server.stop().stopped() => false,
                };
                if !has_slot {
                    dropped.record(Cause::ConnectionLimit, from);
                    return Ok(http::too_many_connections());
                }
            }
            let mut response = service.respond(request.map(Body::new)).await;
            if came_to_reserve && !slot.is_reserve() {
                // This connection has the short timeout of the reserve. Make the client reconnect to get the
                // normal one.
                http::close_after(&mut response);
            }
            Ok::<_, Infallible>(response)
        }
    });
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(head_timeout)
        .max_buf_size(MAX_HEAD_BYTES)
        .serve_connection(TokioIo::new(connection), service);
    let mut serving = pin!(serving);
    let ended = tokio::select! {
        ended = &mut serving => ended,
        () = role.stop().stopped() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection over HTTP/1 ended");
    }
}
