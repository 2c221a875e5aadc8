//! Connects each socket of a server to the services that it offers.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_tls::ServerTls;
use futures_util::Stream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tower::Layer;

use crate::context::Context;
use crate::host::mirror::Mirror;
use crate::http::HttpService;
use crate::metrics::CallMetricsLayer;
use crate::net::accept::{ARRIVALS, ListenerServices, serve};
use crate::net::budget::MemoryBudget;
use crate::net::connection::Connection;
use crate::net::listen::{Acceptor, Listener, UnixSocket};
use crate::net::open_files;
use crate::net::oversize::OversizeLayer;
use crate::net::per_address::AddressLimits;
use crate::net::port::Port;
use crate::net::slots::ConnectionSlots;
use crate::net::streams::AdmissionLayer;
use crate::service;

/// Maximum number of connections to the addresses for metrics and health checks.
const MAX_MONITORS: usize = 64;

/// Bound sockets, grouped by the services that they offer.
#[derive(Debug)]
pub(crate) struct Listeners {
    /// These serve gRPC, and also HTTP if `http` is empty. They include the host's socket.
    pub clients: Vec<Port>,
    /// These serve only HTTP.
    pub http: Vec<Port>,
    /// These serve only metrics and health checks.
    pub metrics: Vec<Port>,
    /// Set if any of the sockets serves TLS.
    pub tls: Option<ServerTls>,
}

impl Listeners {
    pub fn all(&mut self) -> impl Iterator<Item = &mut Listener> {
        self.clients
            .iter_mut()
            .chain(&mut self.http)
            .chain(&mut self.metrics)
            .map(|port| &mut port.listener)
    }
}

/// The serving tasks. Dropping this aborts them and removes the unix socket files.
#[derive(Debug, Default)]
pub(crate) struct Serving {
    tasks: JoinSet<()>,
    sockets: Vec<UnixSocket>,
}

impl Serving {
    /// Starts serving all sockets until the server stops.
    pub fn start(ctx: &Arc<Context>, listeners: Listeners, mirror: &Mirror) -> Serving {
        let mut serving = Serving::default();
        let max_connections = open_files::max_connections(ctx.config.max_connections);
        let (tcp_slots, unix_slots) = (
            ConnectionSlots::new(max_connections),
            ConnectionSlots::new(max_connections),
        );
        let monitoring_slots = ConnectionSlots::without_reserve(MAX_MONITORS);
        let client_addresses = AddressLimits::new(&ctx.config, max_connections);
        let monitoring_addresses = AddressLimits::new(&ctx.config, MAX_MONITORS);
        // Unix sockets are not pinged, because the kernel reports a dead peer. PHP workers have no thread to
        // acknowledge pings between calls, so they would lose their connections and locks.
        let tcp = serving.handlers(ctx, mirror, false, Some(ctx.config.grpc_keepalive_interval));
        let unix = serving.handlers(ctx, mirror, true, None);
        let split = !listeners.http.is_empty();
        let mut open = |ports: Vec<Port>, http2: bool, http1: bool, monitoring: bool| {
            for port in ports {
                let tls = listeners.tls.clone().filter(|_| port.serves_tls());
                let (serves_plain_text, is_loopback) = (port.serves_plain_text(), port.is_loopback());
                let (acceptor, socket) = port.listener.into_acceptor();
                let rules = socket.as_ref().and_then(|socket| socket.rules.clone());
                serving.sockets.extend(socket);
                let (handlers, slots) = match acceptor {
                    Acceptor::Tcp(_) => (&tcp, &tcp_slots),
                    Acceptor::Unix(_) => (&unix, &unix_slots),
                };
                let (slots, addresses) = match monitoring {
                    true => (&monitoring_slots, &monitoring_addresses),
                    false => (slots, &client_addresses),
                };
                let http = match monitoring {
                    true => HttpService::for_monitoring(ctx.clone()),
                    false => handlers.http.clone(),
                };
                let services = ListenerServices {
                    http2: http2.then(|| handlers.grpc.clone()),
                    http1: http1.then_some(http),
                    slots: slots.clone(),
                    addresses: addresses.clone(),
                    tls,
                    serves_plain_text,
                    is_loopback,
                    rules,
                    ctx: ctx.clone(),
                };
                serving.tasks.spawn(serve(acceptor, services));
            }
        };
        open(listeners.clients, true, !split, false);
        open(listeners.http, false, true, false);
        open(listeners.metrics, false, true, true);
        serving
    }

    /// Starts a gRPC server for either local or remote clients.
    fn handlers(
        &mut self,
        ctx: &Arc<Context>,
        mirror: &Mirror,
        local: bool,
        ping_interval: Option<Duration>,
    ) -> Handlers {
        // Local and remote clients have separate budgets, so neither group can starve the other.
        let request_budget = MemoryBudget::new(ctx.config.max_pending_bytes());
        let routes = service::routes(ctx, &request_budget, mirror, local);
        let count = CallMetricsLayer(ctx.metrics.calls.clone());
        let http = HttpService::new(
            ctx.clone(),
            request_budget,
            count.layer(OversizeLayer.layer(routes.clone())),
        );
        let with_http = Routes::from(routes.into_axum_router().fallback_service(http.clone())).prepare();
        let (grpc, arrivals) = mpsc::channel(ARRIVALS);
        let server = tonic::transport::Server::builder()
            .max_concurrent_streams(ctx.config.max_concurrent_streams)
            .http2_keepalive_interval(ping_interval)
            .http2_keepalive_timeout(ping_interval.map(|_| ctx.config.grpc_keepalive_timeout))
            .layer(count)
            .layer(OversizeLayer)
            .layer(AdmissionLayer(ctx.clone()))
            .add_routes(with_http)
            .serve_with_incoming_shutdown(incoming(arrivals), ctx.stop.stopped());
        self.tasks.spawn(async {
            if let Err(error) = server.await {
                tracing::warn!(%error, "the gRPC server failed");
            }
        });
        Handlers { grpc, http }
    }

    /// Waits until every call has ended.
    pub async fn ended(&mut self) {
        while let Some(ended) = self.tasks.join_next().await {
            if let Err(error) = ended {
                tracing::warn!(%error, "a serving task panicked");
            }
        }
    }

    /// Aborts the serving tasks.
    pub async fn abort(&mut self) {
        self.tasks.shutdown().await;
    }
}

/// The gRPC and HTTP handlers for either local or remote clients.
struct Handlers {
    grpc: mpsc::Sender<Result<Connection, Infallible>>,
    http: HttpService,
}

fn incoming(
    arrivals: mpsc::Receiver<Result<Connection, Infallible>>,
) -> impl Stream<Item = Result<Connection, Infallible>> {
    ReceiverStream::new(arrivals)
}
