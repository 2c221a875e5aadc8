//! The listeners for gRPC and HTTP.
//!
//! The first bytes of a connection identify its protocol. HTTP/2 connections go to the gRPC server, and
//! HTTP/1 connections to a separate server. Sharing the port therefore adds no cost to gRPC calls. The host's socket
//! also serves [`frames`], whose calls go to the gRPC server too.
//!
//! An HTTP/2 client may cancel any number of calls, and send any number of small messages. Its connection is closed
//! after 100 empty data frames or 1,024 protocol errors.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_server_base::config::{HostConfig, ListenAddress};
use cfgstore_server_base::start_error::StartError;
use cfgstore_tls::Alpn;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::time::{sleep, timeout};
use tonic::body::Body;

use super::{Host, Listener, Socket, SocketContext};
use crate::host::rules::Rules;
use crate::http::{self, HttpService};
use crate::net::authority::Protocol;
use crate::net::connection::Connection;
use crate::net::dropped::{DropCause, DroppedConnections};
use crate::net::per_address::AddressLimits;
use crate::net::port::Port;
use crate::net::slots::ConnectionSlots;
use crate::net::{LINGER, frames, http2};
use crate::role::Role;

/// The frames for an HTTP/2 client that gets no slot: empty SETTINGS, then GOAWAY with REFUSED_STREAM and
/// last stream id 0.
const REFUSAL: &[u8] = b"\0\0\0\x04\0\0\0\0\0\0\0\x08\x07\0\0\0\0\0\0\0\0\0\0\0\0\x07";
/// Time that the client has to read the refusal.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum size of the head of an HTTP/1 request.
const MAX_HEAD_BYTES: usize = 64 * 1024;

/// Maximum number of connections to the addresses for metrics and health checks.
const MAX_MONITORS: usize = 64;

pub(super) enum Http {
    /// Serves gRPC, and also HTTP/1 unless that has its own addresses.
    Clients,
    /// The same for local processes. Its address is not recorded in the settings, because it must not be advertised.
    HostSocket(Rules),
    WithoutGrpc,
    /// Serves only metrics and health checks.
    Monitoring,
}

impl Listener for Http {
    fn name(&self) -> &'static str {
        match self {
            Http::Clients => "clients",
            Http::HostSocket(_) => "socket",
            Http::WithoutGrpc => "http",
            Http::Monitoring => "metrics",
        }
    }

    fn serves_anonymous_clients(&self) -> bool {
        !matches!(self, Http::Monitoring)
    }

    fn bind<'a>(&'a mut self, config: &'a mut HostConfig) -> BoxFuture<'a, Result<Vec<Port>, StartError>> {
        Box::pin(async move {
            // A joined member's address may be late or gone. It must still serve its host, and take `cfgctl join`.
            if matches!(self, Http::Clients)
                && config.node.is_some()
                && let [ListenAddress::TcpTls(address)] = config.listen[..]
            {
                return Ok(vec![Port::bind_ahead(address)?]);
            }
            let ports = match self {
                Http::Clients => Port::bind_all(&mut config.listen).await?,
                Http::HostSocket(rules) => {
                    let mut port = Port::bind_host_socket(&config.socket_path()).await?;
                    if config.admits_all_users {
                        port.listener.allow_all_users()?;
                    }
                    port.listener.admit(rules, &config.data_dir)?;
                    vec![port]
                }
                Http::WithoutGrpc => {
                    let ports = Port::bind_all(&mut config.listen_http).await;
                    ports.map_err(|error| error.caused_by("--listen-client-http-urls"))?
                }
                Http::Monitoring => {
                    let ports = Port::bind_all(&mut config.listen_metrics).await;
                    let mut ports = ports.map_err(|error| error.caused_by("--listen-metrics-urls"))?;
                    for port in &mut ports {
                        port.listener.allow_all_users()?;
                    }
                    ports
                }
            };
            Ok(ports)
        })
    }

    fn serve(self: Box<Self>, sockets: Vec<Socket>, Host { role, .. }: Host) -> BoxFuture<'static, ()> {
        let monitors = ConnectionSlots::without_reserve(MAX_MONITORS);
        let monitor_addresses = AddressLimits::new(role.config(), MAX_MONITORS);
        let serve = |mut socket: Socket| {
            let entrance = &mut socket.entrance;
            let all = Some(entrance.endpoint.http.clone());
            let (http2, http1) = match *self {
                Http::Clients | Http::HostSocket(_) => {
                    (true, all.filter(|_| role.config().listen_http.is_empty()))
                }
                Http::WithoutGrpc => (false, all),
                Http::Monitoring => {
                    (entrance.slots, entrance.addresses) = (monitors.clone(), monitor_addresses.clone());
                    (false, Some(HttpService::for_monitoring(role.clone())))
                }
            };
            socket.accept(move |connection, entrance| dispatch(connection, entrance, http2, http1.clone()))
        };
        join_all(sockets.into_iter().map(serve)).map(drop).boxed()
    }
}

/// Serves one connection, or closes it if the socket does not serve its protocol.
async fn dispatch(
    mut connection: Connection,
    entrance: Arc<SocketContext>,
    http2: bool,
    http1: Option<HttpService>,
) {
    let (endpoint, role) = (&*entrance.endpoint, &entrance.endpoint.role);
    if let Some(rules) = &entrance.rules {
        connection = connection.identified(rules.clone()).await;
    }
    let (slot, from) = (connection.slot().clone(), connection.ip());
    let head_timeout = slot.limit_time(role.config().header_timeout);
    let handshake_timeout = slot.limit_time(role.config().handshake_timeout);
    let detected = async {
        let opened = open(connection, &entrance, http2, handshake_timeout, head_timeout).await;
        let opened = opened.inspect_err(|&cause| entrance.dropped.record(cause, from));
        let (mut connection, protocol) = opened.ok()??;
        // Over HTTP/1, the path of each request determines whether it needs a client slot.
        if protocol != Protocol::Http1 && !slot.wait_for_client_slot().await {
            entrance.dropped.record(DropCause::ConnectionLimit, from);
            match protocol {
                Protocol::Frames => frames::refuse(connection),
                _ => refuse_http2(&mut connection).await,
            }
            return None;
        }
        Some((connection, protocol))
    };
    let detected = tokio::select! {
        detected = detected => detected,
        () = role.stop().stopped().then(|()| sleep(LINGER)) => return,
    };
    let Some((connection, protocol)) = detected else {
        return;
    };
    match (protocol, http2, http1) {
        (Protocol::Http2, true, _) => {
            let connection = match role {
                Role::Member(member) => connection
                    .count_traffic(member.metrics().traffic.clone())
                    .batch_writes(),
                Role::Agent(_) => connection,
            };
            if let Err(error) = http2::serve(
                connection,
                endpoint,
                endpoint.unsent.clone(),
                role.config(),
                role.stop(),
            )
            .await
            {
                tracing::debug!(%error, "a connection over HTTP/2 ended");
            }
        }
        (Protocol::Frames, _, _) if entrance.rules.is_some() => {
            let connection = match role {
                Role::Member(member) => connection.count_traffic(member.metrics().traffic.clone()),
                Role::Agent(_) => connection,
            };
            let unsent = endpoint.unsent.clone();
            let serving = frames::serve(connection, endpoint, unsent, role.config(), role.stop());
            if let Err(error) = Box::pin(serving).await {
                tracing::debug!(%error, "a connection with frames ended");
            }
        }
        (Protocol::Http1, _, Some(service)) => {
            serve_http1(connection, service, head_timeout, role, &entrance.dropped).await;
        }
        (Protocol::Http2, false, _) | (Protocol::Http1, _, None) | (Protocol::Frames, _, _) => {
            tracing::debug!(?protocol, "this socket does not serve the client's protocol");
        }
    }
}

/// Starts TLS if necessary, and detects the protocol. Returns `None` if the client leaves without a request, as a
/// load balancer does that checks the port.
async fn open(
    mut connection: Connection,
    entrance: &SocketContext,
    http2: bool,
    handshake_timeout: Duration,
    head_timeout: Duration,
) -> Result<Option<(Connection, Protocol)>, DropCause> {
    let config = entrance.endpoint.role.config();
    connection.limit_header_time(config.header_timeout);
    if let Some(tls) = &entrance.tls {
        let alpn = if http2 { Alpn::PreferHttp2 } else { Alpn::Http1 };
        let handshake = async move {
            if detect(&mut connection).await?.is_none() {
                return Ok(None);
            }
            if connection.requests_tls() || !entrance.serves_plain_text {
                connection = connection
                    .start_tls(tls, alpn, config.client_tls.cert_auth)
                    .await
                    .map_err(|_| DropCause::Tls)?;
                connection.limit_header_time(config.header_timeout);
            }
            Ok(Some(connection))
        };
        match timeout(handshake_timeout, handshake)
            .await
            .map_err(|_| DropCause::Timeout)??
        {
            Some(secured) => connection = secured,
            None => return Ok(None),
        }
    }
    let protocol = timeout(head_timeout, detect(&mut connection))
        .await
        .map_err(|_| DropCause::Timeout)??;
    Ok(protocol.map(|protocol| (connection, protocol)))
}

async fn detect(connection: &mut Connection) -> Result<Option<Protocol>, DropCause> {
    match connection.protocol().await {
        Err(error) if error.kind() == ErrorKind::TimedOut => Err(DropCause::Timeout),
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
    dropped: &DroppedConnections,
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
                    dropped.record(DropCause::ConnectionLimit, from);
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
