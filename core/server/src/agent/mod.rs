//! The agent, which serves one host on behalf of remote cfgstore or etcd members.
//!
//! - [`remote_source`] keeps the mirror up to date with one watch, regardless of the number of local
//!   processes.
//! - [`proxy`] forwards calls to the members over separate connections.
//! - [`holds`] keeps each lock as long as the process that acquired it is alive.
//!
//! The mirror never mixes revisions of two stores. The agent checks the cluster id of every connection and
//! treats members of another cluster as unreachable. Only a cluster that lists the current one among its
//! ancestors can replace it, and the agent then reloads the whole store. A seed does not bind the agent to
//! any cluster.

mod config;
mod holds;
mod load;
mod lock_keys;
mod proxy;
mod remote_source;
mod stored_copy;

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cfgstore_client::upstream::Forwarder;
use cfgstore_client::{ClusterPin, MemberAddress};
use cfgstore_proto::cfgstore::v1::agent_server::AgentServer;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, stream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::service::Routes;

pub use config::AgentConfig;

use crate::config::ListenAddress;
use crate::host::data_dir::{self, DataDirLock};
use crate::host::mirror::{Mirror, MirrorThread};
use crate::net::budget::MemoryBudget;
use crate::net::listen::{Listener, UnixSocket};
use crate::net::open_files;
use crate::net::slots::ConnectionSlots;
use crate::start_error::StartError;
use crate::stop::Stop;
use crate::trace::{SpanKind, Tracer};
use holds::Holds;
use lock_keys::LockKeys;
use proxy::{MAX_PENDING_BYTES, Proxy};
use remote_source::SyncState;

/// A running agent. It runs on the tokio runtime that started it.
///
/// Dropping it starts [`Agent::shutdown`] without waiting.
#[derive(Debug)]
pub struct Agent {
    /// `None` once the shutdown has started.
    running: Option<Running>,
    data_dir: PathBuf,
    socket: PathBuf,
    members: Vec<MemberAddress>,
}

struct Running {
    stop: Arc<Stop>,
    tracer: Tracer,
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
        let (cluster, keys) = (ClusterPin::default(), Arc::new(LockKeys::default()));
        let (sync_sender, mut sync_state) = watch::channel(SyncState::Starting);
        let mirror_thread = remote_source::start(&config, cluster.clone(), keys.clone(), sync_sender).await?;
        let first_result = sync_state.wait_for(|state| *state != SyncState::Starting);
        // Start even without a copy. The mirror thread keeps retrying, and the status reports its last error.
        let _ = tokio::time::timeout(config.first_copy_timeout, first_result).await;

        let started = Agent::services(&config, &cluster, mirror_thread.mirror(), sync_state, keys)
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
            Some((Ok::<_, Infallible>(arrived), (acceptor, slots)))
        });
        let tracer = Tracer::start(&config.otlp, SpanKind::Client);
        let serving = tonic::transport::Server::builder()
            .layer(tracer.clone())
            .add_routes(routes)
            .serve_with_incoming_shutdown(arrivals, stop.stopped());
        Ok(Agent {
            data_dir: config.data_dir.clone(),
            socket: config.socket_path(),
            members: config.members.clone(),
            running: Some(Running {
                stop,
                tracer,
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
        cluster: &ClusterPin,
        mirror: &Mirror,
        sync_state: watch::Receiver<SyncState>,
        keys: Arc<LockKeys>,
    ) -> Result<(Arc<Stop>, Routes), StartError> {
        let stop = Arc::new(Stop::default());
        let client = config.client(cluster)?;
        let holds = Holds {
            client,
            keys,
            stop: stop.clone(),
            data_dir: config.data_dir.clone(),
            mirror: mirror.clone(),
            sync_state,
        };
        let proxy = Proxy {
            forwarder: Forwarder::new(&config.options(), cluster),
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

    /// The members that the agent follows.
    pub fn members(&self) -> &[MemberAddress] {
        &self.members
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
            stop,
            tracer,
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
        tracer.flush().await;
        // Remove the socket while the directory is still locked. Afterwards, the path may belong to the next
        // process.
        drop(socket);
    }
}
