//! Connects each socket of a server to the services that it offers.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_tls::ServerTls;
use tokio::task::JoinSet;

use crate::config::{Config, ListenAddress};
use crate::context::Context;
use crate::grpc;
use crate::host::mirror::Mirror;
use crate::host::rules::Rules;
use crate::http::HttpService;
use crate::net::accept::{ListenerServices, serve};
use crate::net::budget::MemoryBudget;
use crate::net::dropped::Dropped;
use crate::net::endpoint::Endpoint;
use crate::net::listen::{Listener, UnixSocket};
use crate::net::open_files;
use crate::net::per_address::AddressLimits;
use crate::net::port::Port;
use crate::net::slots::ConnectionSlots;
use crate::net::zookeeper::ZooKeeperPort;
use crate::role::Role;
use crate::service::Gate;
use crate::start_error::StartError;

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
    /// These serve ZooKeeper's protocol.
    pub zookeeper: Vec<Port>,
    /// Set if any of the sockets serves TLS.
    pub tls: Option<ServerTls>,
}

impl Listeners {
    /// Binds the addresses of `config`, and records in it the ports that the system chose. The host's socket is not
    /// recorded, because it must not be advertised. The data directory must be locked.
    pub async fn bind(config: &mut Config, rules: &Rules) -> Result<Listeners, StartError> {
        let mut listeners = Listeners {
            clients: Port::bind_all(&config.listen).await?,
            http: Port::bind_all(&config.listen_http).await?,
            metrics: Port::bind_all(&config.listen_metrics).await?,
            zookeeper: Port::bind_all(&config.zookeeper.listen).await?,
            tls: config.start_client_tls()?,
        };
        for port in &mut listeners.metrics {
            port.listener.allow_all_users()?;
        }
        let addresses = |ports: &[Port]| ports.iter().flat_map(|port| port.urls.clone()).collect();
        config.listen = addresses(&listeners.clients);
        config.listen_http = addresses(&listeners.http);
        config.listen_metrics = addresses(&listeners.metrics);
        config.zookeeper.listen = addresses(&listeners.zookeeper);
        for mut port in Port::bind_all(&[ListenAddress::Unix(config.socket_path())]).await? {
            port.listener.admit(rules, &config.data_dir)?;
            listeners.clients.push(port);
        }
        Ok(listeners)
    }

    /// Makes the unix sockets visible to clients.
    pub fn publish(&mut self) -> Result<(), StartError> {
        self.clients
            .iter_mut()
            .chain(&mut self.http)
            .chain(&mut self.metrics)
            .chain(&mut self.zookeeper)
            .try_for_each(|port| port.listener.publish())
    }
}

/// The serving tasks. Dropping this aborts them and removes the unix socket files.
#[derive(Debug, Default)]
pub(crate) struct Serving {
    tasks: JoinSet<()>,
    sockets: Vec<UnixSocket>,
    dropped: Arc<Dropped>,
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
        let client_addresses = AddressLimits::new(&ctx.config, max_connections);
        let (tcp, unix) = (endpoint(ctx, mirror, false), endpoint(ctx, mirror, true));
        let split = !listeners.http.is_empty();
        let role = Role::Member(ctx.clone());
        role.registry().register(&serving.dropped);
        for (ports, http2, http1) in [(listeners.clients, true, !split), (listeners.http, false, true)] {
            for port in ports {
                let (endpoint, slots) = match port.listener {
                    Listener::Tcp(_) => (&tcp, &tcp_slots),
                    Listener::Unix(_) => (&unix, &unix_slots),
                };
                let services = ListenerServices {
                    http2: http2.then(|| endpoint.clone()),
                    http1: http1.then(|| endpoint.http.clone()),
                    ..ListenerServices::for_monitoring(&role, slots, &client_addresses)
                };
                serving.open(port, listeners.tls.as_ref(), services);
            }
        }
        // ZooKeeper's clients have their own budget, because they send requests before they log in.
        let requests = MemoryBudget::new(ctx.config.max_pending_bytes());
        for port in listeners.zookeeper {
            let zookeeper = Arc::new(ZooKeeperPort {
                ctx: ctx.clone(),
                slots: match port.listener {
                    Listener::Tcp(_) => tcp_slots.clone(),
                    Listener::Unix(_) => unix_slots.clone(),
                },
                addresses: client_addresses.clone(),
                dropped: serving.dropped.clone(),
                requests: requests.clone(),
                tls: listeners.tls.clone().filter(|_| port.serves_tls()),
                serves_plain_text: port.serves_plain_text(),
                is_loopback: port.is_loopback(),
            });
            let (acceptor, socket) = port.listener.into_acceptor();
            serving.sockets.extend(socket);
            serving.tasks.spawn(zookeeper.serve(acceptor));
        }
        serving.open_monitoring(&role, listeners.metrics, listeners.tls.as_ref());
        serving
    }

    /// Starts serving the sockets of an agent.
    pub fn start_agent(role: &Role, listeners: Listeners, grpc: grpc::Server) -> Serving {
        let mut serving = Serving::default();
        role.registry().register(&serving.dropped);
        let max_connections = open_files::max_connections(role.config().max_connections);
        let slots = ConnectionSlots::without_reserve(max_connections);
        let addresses = AddressLimits::new(role.config(), max_connections);
        let endpoint = Arc::new(Endpoint {
            role: role.clone(),
            grpc: Arc::new(grpc),
            http: HttpService::for_monitoring(role.clone()),
            unsent: Arc::default(),
        });
        for port in listeners.clients {
            let services = ListenerServices {
                http2: Some(endpoint.clone()),
                ..ListenerServices::for_monitoring(role, &slots, &addresses)
            };
            serving.open(port, None, services);
        }
        serving.open_monitoring(role, listeners.metrics, listeners.tls.as_ref());
        serving
    }

    fn open_monitoring(&mut self, role: &Role, ports: Vec<Port>, tls: Option<&ServerTls>) {
        let slots = ConnectionSlots::without_reserve(MAX_MONITORS);
        let addresses = AddressLimits::new(role.config(), MAX_MONITORS);
        for port in ports {
            self.open(
                port,
                tls,
                ListenerServices::for_monitoring(role, &slots, &addresses),
            );
        }
    }

    /// Completes `services` with the properties of `port`, and starts its accept loop.
    fn open(&mut self, port: Port, tls: Option<&ServerTls>, mut services: ListenerServices) {
        services.tls = tls.filter(|_| port.serves_tls()).cloned();
        services.serves_plain_text = port.serves_plain_text();
        services.is_loopback = port.is_loopback();
        services.dropped = self.dropped.clone();
        let (acceptor, socket) = port.listener.into_acceptor();
        services.rules = socket.as_ref().and_then(|socket| socket.rules.clone());
        self.sockets.extend(socket);
        self.tasks.spawn(serve(acceptor, services));
    }

    /// Waits up to `grace` for the calls in flight, and then aborts them.
    pub async fn finish(&mut self, grace: Duration) {
        if tokio::time::timeout(grace, self.ended()).await.is_err() {
            tracing::info!("aborting the calls that are still open after the grace period");
            self.tasks.shutdown().await;
        }
    }

    async fn ended(&mut self) {
        while let Some(ended) = self.tasks.join_next().await {
            if let Err(error) = ended {
                tracing::warn!(%error, "a serving task panicked");
            }
        }
    }
}

/// Creates a member's services for either local or remote clients.
fn endpoint(ctx: &Arc<Context>, mirror: &Mirror, local: bool) -> Arc<Endpoint> {
    // Local and remote clients have separate budgets, so neither group can starve the other.
    let request_budget = MemoryBudget::new(ctx.config.max_pending_bytes());
    let grpc = Arc::new(grpc::Server {
        calls: ctx.metrics.calls.clone(),
        tracer: ctx.tracer.clone(),
        backend: Box::new(Gate::new(ctx, request_budget.clone(), mirror, local)),
    });
    Arc::new(Endpoint {
        role: Role::Member(ctx.clone()),
        http: HttpService::new(ctx.clone(), request_budget, grpc.clone()),
        grpc,
        unsent: Arc::default(),
    })
}
