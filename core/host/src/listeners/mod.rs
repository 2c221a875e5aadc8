//! The protocols that a member or an agent serves, each as one [`Listener`].
//!
//! gRPC and HTTP ([`accept`], [`endpoint`]) are built in. The program passes further
//! listeners to the server, so that the libraries which embed a member do not contain them.
//!
//! A start has three stages: [`Listeners::bind`] binds all addresses, [`Listeners::publish`] gives the unix sockets
//! their final names, and [`Listeners::serve`] begins to accept connections.

mod accept;
mod adoption;
mod endpoint;
mod socket;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_server_base::config::{HostConfig, ListenAddress};
use cfgstore_server_base::start_error::StartError;
use cfgstore_tls::ServerTls;
use futures_util::future::BoxFuture;
use tokio::task::JoinSet;

use crate::discovery::HostServices;
use crate::host::handover::Handover;
use crate::host::mirror::Mirror;
use crate::host::rules::Rules;
use crate::net::dropped::DroppedConnections;
use crate::net::listen::UnixSocket;
use crate::net::open_files;
use crate::net::per_address::AddressLimits;
use crate::net::port::Port;
use crate::net::slots::ConnectionSlots;
use crate::role::Role;
use accept::Http;
pub use endpoint::Endpoint;
pub use socket::{Host, Socket, SocketContext, Stream};

/// A protocol with its own addresses.
pub trait Listener: Send {
    /// The name under which [`Urls`] has the addresses.
    fn name(&self) -> &'static str;

    /// Returns how [`Urls`] shows a bound address.
    fn url(&self, address: &ListenAddress) -> String {
        address.to_string()
    }

    /// Returns whether its ports can serve keys while authentication is off, and so are locked beyond loopback.
    fn serves_anonymous_clients(&self) -> bool {
        true
    }

    /// Returns the TLS settings that its ports use in place of those for clients. [`Listener::bind`] loads them.
    fn own_tls(&self) -> Option<ServerTls> {
        None
    }

    /// Returns whether its ports need no certificate for clients.
    fn has_own_certificate(&self) -> bool {
        false
    }

    /// Binds the addresses with [`Port::bind_all`], and any other socket. This precedes the opening of the store, so
    /// that an address in use is reported immediately.
    fn bind<'a>(&'a mut self, config: &'a mut HostConfig) -> BoxFuture<'a, Result<Vec<Port>, StartError>>;

    /// Returns work that runs from before [`Listener::serve`] until the server has pushed its last metrics.
    fn start(&mut self, _: &Host) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Serves the bound ports until [`Host::stopped`]. The future is dropped after [`HostConfig::shutdown_grace`].
    fn serve(self: Box<Self>, sockets: Vec<Socket>, host: Host) -> BoxFuture<'static, ()>;
}

/// The addresses of the listeners, with the ports that the system chose.
#[derive(Clone, Debug)]
pub struct Urls(HashMap<&'static str, Vec<String>>);

impl Urls {
    /// Returns the addresses of one listener. The built-in ones are `clients`, `http` and `metrics`.
    pub fn of(&self, name: &str) -> &[String] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }
}

/// Listeners that are bound, but do not serve yet.
pub struct Listeners {
    bound: Vec<(Box<dyn Listener>, Vec<Port>)>,
    /// Set if any of the sockets serves TLS.
    pub tls: Option<ServerTls>,
}

impl Listeners {
    /// Binds the addresses for gRPC and HTTP, those of `others`, and the host's socket. The data directory must be
    /// locked.
    pub async fn bind(
        config: &mut HostConfig,
        rules: &Rules,
        others: Vec<Box<dyn Listener>>,
    ) -> Result<Listeners, StartError> {
        let own = [Http::Clients, Http::WithoutGrpc, Http::Monitoring];
        let own = own.map(|listener| Box::new(listener) as Box<dyn Listener>);
        let mut bound = Vec::new();
        let mut addresses = Vec::<ListenAddress>::new();
        config.has_access_rules = !rules.is_empty();
        for mut listener in own.into_iter().chain(others) {
            let ports = listener.bind(config).await?;
            let urls = Vec::from_iter(ports.iter().flat_map(|port| port.urls.clone()));
            if listener.serves_anonymous_clients() && urls.iter().any(|url| config.is_locked(url)) {
                config.has_locked_port = true;
            }
            if !listener.has_own_certificate() {
                addresses.extend(urls);
            }
            bound.push((listener, ports));
        }
        let tls = config.start_client_tls(&addresses)?;

        let mut local = Http::HostSocket(rules.clone());
        let ports = local.bind(config).await?;
        bound.push((Box::new(local), ports));
        Ok(Listeners { bound, tls })
    }

    /// Makes the unix sockets visible to clients.
    pub fn publish(&mut self) -> Result<Urls, StartError> {
        let mut urls = HashMap::<_, Vec<_>>::new();
        for (listener, ports) in &mut self.bound {
            for port in ports {
                port.listener.publish()?;
                let bound = port.urls.iter().map(|address| listener.url(address));
                urls.entry(listener.name()).or_default().extend(bound);
            }
        }
        Ok(Urls(urls))
    }

    /// Starts serving until the server stops. `remote` serves the TCP ports, and `local` the unix sockets.
    pub fn serve(
        self,
        mirror: &Mirror,
        services: &Arc<HostServices>,
        remote: Arc<Endpoint>,
        local: Arc<Endpoint>,
    ) -> Serving {
        let role = remote.role.clone();
        warn_of_locked_ports(&role);
        let max_connections = open_files::max_connections(role.config().max_connections);
        // A member keeps a reserve of slots, so that monitoring works when all the others are in use.
        let slots = || match role {
            Role::Member(_) => ConnectionSlots::new(max_connections),
            Role::Agent(_) => ConnectionSlots::without_reserve(max_connections),
        };
        // The TCP ports share one pool of slots for connections, and the unix sockets another.
        let remote_slots = slots();
        let local_slots = slots();
        let addresses = AddressLimits::new(role.config(), max_connections);

        let mut serving = Serving::default();
        role.registry().register(&serving.dropped);
        // `host.remote` has the limits and services of the TCP ports. Each socket below gets a copy with its own
        // settings.
        let host = Host {
            role: role.clone(),
            mirror: mirror.clone(),
            services: services.clone(),
            remote: SocketContext {
                endpoint: remote.clone(),
                slots: remote_slots.clone(),
                addresses,
                dropped: serving.dropped.clone(),
                tls: None,
                serves_plain_text: true,
                is_loopback: false,
                rules: None,
            },
        };

        for (mut listener, ports) in self.bound {
            let listener_tls = listener.own_tls().or_else(|| self.tls.clone());
            let open = |port: Port| {
                let tls = if port.serves_tls() {
                    listener_tls.clone()
                } else {
                    None
                };
                let serves_plain_text = port.serves_plain_text();
                let is_loopback = port.is_loopback();
                // Only a unix socket has a file.
                let (acceptor, file) = port.listener.into_acceptor();
                let (endpoint, slots) = match file {
                    Some(_) => (local.clone(), local_slots.clone()),
                    None => (remote.clone(), remote_slots.clone()),
                };
                let entrance = SocketContext {
                    endpoint,
                    slots,
                    tls,
                    serves_plain_text,
                    is_loopback,
                    rules: file.as_ref().and_then(|file| file.rules.clone()),
                    ..host.remote.clone()
                };
                serving.files.extend(file);
                Socket { acceptor, entrance }
            };
            let sockets = ports.into_iter().map(open).collect();
            if let Some(work) = listener.start(&host) {
                serving.background.spawn(work);
            }
            serving.tasks.spawn(listener.serve(sockets, host.clone()));
        }
        serving.host = Some(host);

        let discovery = services.discovery.clone();
        let stopped = role.stop().stopped();
        serving.tasks.spawn(async move { discovery.run(stopped).await });
        serving
    }
}

fn warn_of_locked_ports(role: &Role) {
    // A host that has joined a cluster is about to get its users.
    let is_open_soon = role.is_auth_enabled() == Some(true) || role.config().node.is_some();
    if let Some(warning) = role.config().users_warning(is_open_soon) {
        tracing::warn!("{}", warning.message);
    }
}

/// How long a stopping server waits for the streams of locks to close.
const LAST_RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// The serving tasks. Dropping this aborts them and removes the unix socket files.
#[derive(Default)]
pub struct Serving {
    /// It is set while the server serves, and cleared by [`Serving::finish`].
    pub host: Option<Host>,
    /// The tasks that [`Serving::finish`] waits for.
    tasks: JoinSet<()>,
    /// The work from [`Listener::start`], which outlasts those tasks.
    pub background: JoinSet<()>,
    files: Vec<UnixSocket>,
    /// Counts the connections that ended before their first request.
    dropped: Arc<DroppedConnections>,
    /// The locks that local processes hold through this server, which it passes on to the next one.
    handover: Arc<Handover>,
}

impl Serving {
    /// Takes over the locks that local processes held through the previous server, so that a restart does not end them.
    /// [`Serving::finish`] leaves them to the next.
    pub fn adopt_locks(&mut self, handover: Arc<Handover>, rules: &Rules, local: &Arc<Endpoint>) {
        for (&lease, lock) in handover.locks.get().iter() {
            let adopted = adoption::adopt_lock(
                lease,
                lock.clone(),
                handover.clone(),
                rules.clone(),
                local.clone(),
            );
            self.tasks.spawn(adopted);
        }
        self.handover = handover;
    }

    /// Waits up to `grace` for the calls in flight, and then aborts them.
    pub async fn finish(&mut self, grace: Duration) {
        self.host = None;
        if tokio::time::timeout(grace, self.join_tasks()).await.is_err() {
            tracing::info!("aborting the calls that are still open after the grace period");
            self.tasks.shutdown().await;
        }
        // Wait briefly for the streams through which local processes hold locks. If a holder has just exited, its
        // stream still has to release the lock, which would otherwise stay until its lease expires.
        let _ = tokio::time::timeout(LAST_RELEASE_TIMEOUT, self.handover.streams.closed()).await;
        self.handover.save();
    }

    async fn join_tasks(&mut self) {
        while let Some(ended) = self.tasks.join_next().await {
            if let Err(error) = ended {
                tracing::warn!(%error, "a serving task panicked");
            }
        }
    }
}
