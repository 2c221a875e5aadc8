//! The agent, which serves one host on behalf of remote cfgstore or etcd members.
//!
//! - [`remote_source`] keeps the mirror up to date with one watch, regardless of the number of local
//!   processes.
//! - [`rights`] follows what the host may read, and [`callers`] limits each process to the roles of its rule.
//! - [`proxy`] forwards calls to the members over separate connections.
//! - [`holds`] keeps each lock as long as the process that acquired it is alive.
//!
//! The mirror never mixes revisions of two stores. The agent checks the cluster id of every connection and
//! treats members of another cluster as unreachable. Only a cluster that lists the current one among its
//! ancestors can replace it, and the agent then reloads the whole store. A seed does not bind the agent to
//! any cluster.

mod backlog;
mod callers;
mod config;
mod give_up;
mod holds;
mod load;
mod lock_keys;
mod proxy;
mod remote_source;
mod rights;
mod stored_copy;

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cfgstore_client::upstream::Forwarder;
use cfgstore_proto::cfgstore::v1::agent_server::AgentServer;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use tokio::task::JoinHandle;
use tonic::service::Routes;

pub use config::AgentConfig;

use crate::config::ListenAddress;
use crate::host::data_dir::{self, DataDirLock};
use crate::host::mirror::{Mirror, MirrorThread};
use crate::host::rules::Rules;
use crate::net::budget::MemoryBudget;
use crate::net::listen::{Listener, UnixSocket};
use crate::net::open_files;
use crate::net::slots::ConnectionSlots;
use crate::start_error::StartError;
use crate::stop::Stop;
use callers::Callers;
use give_up::GiveUp;
use holds::Holds;
use proxy::{MAX_PENDING_BYTES, Proxy};
use remote_source::{Shared, SyncState};

/// Maximum number of new connections whose process is being identified.
const MAX_UNIDENTIFIED: usize = 64;

/// A running agent. It runs on the tokio runtime that started it.
///
/// Dropping it starts [`Agent::shutdown`] without waiting.
#[derive(Debug)]
pub struct Agent {
    /// `None` once the shutdown has started.
    running: Option<Running>,
    data_dir: PathBuf,
    socket: PathBuf,
    endpoints: Vec<String>,
}

struct Running {
    give_up: GiveUp,
    stop: Arc<Stop>,
    mirror_thread: MirrorThread,
    serving: JoinHandle<Result<(), tonic::transport::Error>>,
    /// Dropping this removes the socket file.
    socket: Option<UnixSocket>,
    grace: std::time::Duration,
    _lock: DataDirLock,
}

impl std::fmt::Debug for Running {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Running").finish_non_exhaustive()
    }
}

impl Agent {
    /// Starts an agent and returns once it is serving. Waits up to [`AgentConfig::first_copy_timeout`] for
    /// the first copy of the store.
    // The future is boxed so that its code is compiled once here, not in every calling crate.
    pub fn start(config: AgentConfig) -> BoxFuture<'static, Result<Agent, StartError>> {
        Agent::open(config).boxed()
    }

    async fn open(config: AgentConfig) -> Result<Agent, StartError> {
        config.validate()?;
        let lock = data_dir::open(&config.paths())?;
        config.check_data_dir()?;
        let mut listener = Listener::bind(&ListenAddress::Unix(config.socket_path())).await?;
        let rules = Rules::load(&config.local_access, &config.paths())?;
        listener.admit(&rules, &config.data_dir)?;
        let shared = Shared::default();
        let give_up = GiveUp::new(&config, shared.clone());
        let mut sync_state = shared.sync_state.subscribe();
        let mirror_thread = remote_source::start(&config, &rules, shared.clone()).await?;
        let first_result = sync_state.wait_for(|state| *state != SyncState::Starting);
        // Start even without a copy. The mirror thread keeps retrying, and the status reports its last error.
        let _ = tokio::time::timeout(config.first_copy_timeout, first_result).await;

        let started = Agent::services(&config, mirror_thread.mirror(), shared)
            .and_then(|services| listener.publish().map(|()| services));
        let (stop, routes) = match started {
            Ok(started) => started,
            Err(error) => {
                mirror_thread.stop().await;
                return Err(error);
            }
        };
        let (acceptor, socket) = listener.into_acceptor();
        let slots = ConnectionSlots::without_reserve(open_files::max_connections(config.max_connections));
        let arrivals = stream::unfold((acceptor, slots), |(acceptor, slots)| async {
            let arrived = acceptor.accept(&slots).await;
            Some((arrived, (acceptor, slots)))
        });
        let arrivals = arrivals
            .map(move |arrived| arrived.identified(rules.clone()).map(Ok::<_, Infallible>))
            .buffer_unordered(MAX_UNIDENTIFIED);
        let serving = tonic::transport::Server::builder()
            .add_routes(routes)
            .serve_with_incoming_shutdown(arrivals, stop.stopped());
        Ok(Agent {
            data_dir: config.data_dir.clone(),
            socket: config.socket_path(),
            endpoints: config.upstream.urls(),
            running: Some(Running {
                give_up,
                stop,
                mirror_thread,
                serving: tokio::spawn(serving),
                socket,
                grace: config.shutdown_grace,
                _lock: lock,
            }),
        })
    }

    fn services(
        config: &AgentConfig,
        mirror: &Mirror,
        shared: Shared,
    ) -> Result<(Arc<Stop>, Routes), StartError> {
        let stop = Arc::new(Stop::default());
        let client = config.client(&shared.cluster)?;
        let callers = Callers {
            standing: shared.standing.subscribe(),
            audit: Arc::default(),
            was_called: shared.was_called.clone(),
        };
        let holds = Holds {
            client,
            callers: callers.clone(),
            stop: stop.clone(),
            data_dir: config.data_dir.clone(),
            mirror: mirror.clone(),
            shared: shared.clone(),
        };
        let proxy = Proxy {
            forwarder: Forwarder::new(&config.options(), &shared.cluster),
            callers,
            catch_up: shared.catch_up,
            mirror: mirror.progress().clone(),
            stop: stop.clone(),
            request_budget: MemoryBudget::new(MAX_PENDING_BYTES),
        };
        let mut own = Routes::builder();
        own.add_service(AgentServer::new(holds));
        let routes = own.routes().into_axum_router().fallback_service(proxy);
        Ok((stop, routes.into()))
    }

    /// The data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// The host's unix socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Returns the mirror directory, or `None` while the host has no space for it.
    pub fn mirror_dir(&self) -> Option<PathBuf> {
        self.running.as_ref()?.mirror_thread.mirror().dir()
    }

    /// The URLs of the servers that the agent follows.
    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// Waits until the agent should be shut down, and returns the reason: the members refuse a password that
    /// it cannot read again.
    ///
    /// With [`AgentConfig::give_up_after`], a wrong or missing password file is also a reason. So is that time
    /// without a call, if the agent has never reached a member and has no copy to serve.
    pub async fn gave_up(&self) -> String {
        match &self.running {
            Some(running) => running.give_up.reason(running.mirror_thread.mirror()).await,
            None => std::future::pending().await,
        }
    }

    /// Shuts down gracefully. Stops accepting connections, releases all locks, ends streams with
    /// `Unavailable`, and waits up to [`AgentConfig::shutdown_grace`] for calls in flight. Then closes the
    /// mirror (readers keep their data) and removes the socket.
    pub async fn shutdown(mut self) {
        if let Some(running) = self.running.take() {
            running.end().await;
        }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if let (Some(running), Ok(runtime)) = (self.running.take(), tokio::runtime::Handle::try_current()) {
            drop(runtime.spawn(running.end()));
        }
    }
}

impl Running {
    async fn end(self) {
        let Running {
            give_up: _,
            stop,
            mirror_thread,
            mut serving,
            socket,
            grace,
            _lock,
        } = self;
        stop.stop();
        match tokio::time::timeout(grace, &mut serving).await {
            Ok(Ok(Ok(()))) => {}
            Ok(Ok(Err(error))) => tracing::warn!(%error, "the gRPC server failed"),
            Ok(Err(error)) => tracing::warn!(%error, "a serving task panicked"),
            Err(_) => {
                tracing::info!("aborting the calls that are still open after the grace period");
                serving.abort();
            }
        }
        mirror_thread.stop().await;
        // Remove the socket while the directory is still locked. Afterwards, the path may belong to the next
        // process.
        drop(socket);
    }
}
