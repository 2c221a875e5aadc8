//! The agent, which serves one host on behalf of remote cfgstore or etcd members.
//!
//! - [`remote_source`] keeps the mirror up to date with one watch, regardless of the number of local
//!   processes.
//! - [`rights`] follows what the host may read, and [`callers`] limits each process to the roles of its rule.
//! - [`proxy`] forwards calls to the members over separate connections.
//! - [`members`] follows the member list, and [`busy`] moves an agent that writes often to the leader.
//! - [`holds`] keeps each lock as long as the process that acquired it is alive.
//! - [`monitor`] reports its health and metrics, and [`reporter`] sends its revision to a member.
//!
//! The mirror never mixes revisions of two stores. The agent checks the cluster id of every connection and
//! treats members of another cluster as unreachable. Only a cluster that was restored from a backup of the
//! current one can replace it, and the agent then reloads the whole store. A seed does not bind the agent to
//! any cluster.
//!
//! A running agent accepts an etcd with a new cluster id if that has the oldest key of the agent's copy, created
//! at the same revision. So it refuses an empty etcd and a backup from before that key, but accepts an unrelated
//! etcd that began with the same write. A refusal of the agent's login by another cluster, even a restored one,
//! leaves the data in place.

mod backlog;
mod busy;
mod callers;
mod change_lag;
mod config;
mod give_up;
mod holds;
mod keys;
mod load;
mod lock_keys;
mod members;
mod monitor;
mod proxy;
mod remote_source;
mod reporter;
mod rights;
mod services;
mod small_file;
mod stored_copy;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cfgstore_client::upstream::Forwarder;
use cfgstore_server_base::certificates::Certificates;
use cfgstore_server_base::data_dir::DataDirLock;
use cfgstore_server_base::metrics::{Pushing, Registry};
use cfgstore_server_base::start_error::StartError;
use cfgstore_server_base::trace::{SpanKind, Tracer};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;

pub use config::AgentConfig;

use crate::discovery::HostServices;
use crate::grpc;
use crate::host::guard;
use crate::host::handover::Handover;
use crate::host::mirror::MirrorThread;
use crate::host::rules::Rules;
use crate::listeners::{Endpoint, Listener, Listeners, Serving, Urls};
use crate::net::budget::MemoryBudget;
use crate::role::Role;
use callers::Callers;
use give_up::GiveUp;
use holds::Holds;
use monitor::Monitor;
use proxy::{MAX_PENDING_BYTES, Proxy};
use remote_source::{Shared, SyncState};
use reporter::Reporting;
use services::Services;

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
    urls: Urls,
    registry: Registry,
}

struct Running {
    monitor: Arc<Monitor>,
    tracer: Tracer,
    give_up: GiveUp,
    guard: JoinHandle<()>,
    mover: JoinHandle<()>,
    mirror_thread: MirrorThread,
    reporting: Reporting,
    serving: Serving,
    pushing: Pushing,
    grace: std::time::Duration,
    _lock: Arc<DataDirLock>,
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
        Agent::start_with(config, Vec::new())
    }

    /// Like [`Agent::start`], with further protocols.
    pub fn start_with(
        config: AgentConfig,
        listeners: Vec<Box<dyn Listener>>,
    ) -> BoxFuture<'static, Result<Agent, StartError>> {
        Agent::open(config, listeners).boxed()
    }

    async fn open(config: AgentConfig, listeners: Vec<Box<dyn Listener>>) -> Result<Agent, StartError> {
        config.validate()?;
        let lock = cfgstore_server_base::supervisor::lock(config.supervisor.as_ref(), &config.paths())?;
        config.check_data_dir()?;
        let rules = Rules::load(&config)?;
        let mut listening = config.host.clone();
        let mut listeners = Listeners::bind(&mut listening, &rules, listeners).await?;
        let certificates = Certificates {
            client: listeners.tls.clone(),
            peer: None,
            console: None,
            agent: config.load_tls()?,
            is_self_renewing: config.node.is_some(),
        }
        .start_monitoring();
        let shared = Shared::default();
        let mut sync_state = shared.sync_state.watch();
        let (mirror_thread, reporting) = remote_source::start(&config, &rules, shared.clone()).await?;
        let first_result = sync_state.wait_until(|state| *state != SyncState::Starting);
        // Start even without a copy. The mirror thread keeps retrying, and the status reports its last error.
        let _ = tokio::time::timeout(config.first_copy_timeout, first_result).await;
        if sync_state.get() == SyncState::Following {
            reporting.announced().await;
        }

        let has_login = config.credentials.is_some() || config.tls.cert_file.is_some();
        let monitor = Monitor::new(listening, mirror_thread.mirror(), shared, has_login);
        let started = Agent::services(&config, &monitor, certificates).and_then(|services| {
            let members = (services.holds.client.clone(), config.upstream.urls());
            let discovery = HostServices::open_discovery(&monitor.listening, &monitor.mirror, Some(members))?;
            Ok((services, discovery, listeners.publish()?))
        });
        let (services, discovery, urls) = match started {
            Ok(started) => started,
            Err(error) => {
                reporting.finish().await;
                mirror_thread.stop().await;
                return Err(error);
            }
        };
        let tracer = Tracer::start(&config.otlp, SpanKind::Client);
        let handover = services.holds.handover.clone();
        let mover = tokio::spawn(busy::move_to_leader_when_busy(
            services.holds.client.clone(),
            monitor.shared.writes.clone(),
        ));
        let grpc = grpc::Server {
            calls: monitor.calls.clone(),
            tracer: tracer.clone(),
            backend: Box::new(services),
        };
        let role = Role::Agent(monitor.clone());
        let services = HostServices::new(discovery, role.clone(), grpc);
        let endpoint = Endpoint::new(&role, services.build_grpc_server());
        let mut serving = listeners.serve(&monitor.mirror, &services, endpoint.clone(), endpoint.clone());
        serving.adopt_locks(handover, &rules, &endpoint);
        let (paths, placed, stop) = (config.paths(), lock.placed.clone(), monitor.stop.clone());
        let guard = tokio::spawn(async move { guard::run(paths, placed, None, &stop).await });
        Ok(Agent {
            data_dir: config.data_dir.clone(),
            socket: config.socket_path(),
            endpoints: config.upstream.urls(),
            urls,
            registry: monitor.registry.clone(),
            running: Some(Running {
                pushing: Pushing::start(&monitor.registry, &config.metrics, &config.otlp),
                monitor,
                tracer,
                give_up: GiveUp::new(&config),
                guard,
                mover,
                mirror_thread,
                reporting,
                serving,
                grace: config.shutdown_grace,
                _lock: lock,
            }),
        })
    }

    fn services(
        config: &AgentConfig,
        monitor: &Arc<Monitor>,
        certificates: Arc<Certificates>,
    ) -> Result<Services, StartError> {
        let Monitor {
            stop, mirror, shared, ..
        } = &**monitor;
        let client = config.client(&shared.cluster)?;
        let callers = Callers {
            standing: shared.standing.watch(),
            audit: Arc::default(),
            was_called: shared.was_called.clone(),
        };
        monitor.registry.register(&callers.audit);
        let holds = Holds {
            client,
            callers: callers.clone(),
            stop: stop.clone(),
            data_dir: config.data_dir.clone(),
            mirror: mirror.clone(),
            shared: shared.clone(),
            abandoned: Default::default(),
            handover: Handover::open(&config.data_dir, false).into(),
        };
        let proxy = Proxy {
            forwarder: Forwarder::new(&config.options(), &shared.cluster),
            callers,
            shared: shared.clone(),
            mirror: mirror.clone(),
            stop: stop.clone(),
            request_budget: MemoryBudget::new(MAX_PENDING_BYTES),
        };
        monitor.registry.register(&certificates);
        Ok(Services {
            holds,
            proxy,
            certificates,
        })
    }

    /// Empties the mirrors of a host that the cluster has removed. A refused handshake alone could be a lagging member.
    pub fn withdraw(&self, reason: String) {
        if let Some(Running { monitor, .. }) = &self.running {
            monitor.shared.standing.set(rights::Standing::Refused(reason));
        }
    }

    /// Leaves a superseded cluster for the one that has renewed this host's registration.
    pub fn follow_restore(&self, cluster_id: u64) {
        if let Some(Running { monitor, .. }) = &self.running {
            monitor.shared.cluster.follow_restore(cluster_id);
        }
    }

    /// Returns whether the mirror follows the members.
    pub fn is_following(&self) -> bool {
        self.running
            .as_ref()
            .is_some_and(|running| running.monitor.shared.sync_state.get() == SyncState::Following)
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

    /// The addresses of every listener.
    pub fn listening(&self) -> &Urls {
        &self.urls
    }

    /// The agent's metrics.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Waits until the agent should be shut down, and returns the reason: the members refuse a password that
    /// it cannot read again, or its data directory was removed, moved or replaced.
    ///
    /// With [`AgentConfig::give_up_after`], a wrong or missing password file is also a reason. So is that time
    /// without a call, if the agent has never reached a member and has no copy to serve.
    pub async fn gave_up(&self) -> String {
        match &self.running {
            Some(running) => tokio::select! {
                reason = running.give_up.reason(&running.monitor) => reason,
                reason = running.monitor.stop.abandoned() => reason,
            },
            None => std::future::pending().await,
        }
    }

    /// Shuts down gracefully. Stops accepting connections, leaves held locks to their holders, ends streams with
    /// `Unavailable`, and waits up to `shutdown_grace` for calls in flight. Then closes the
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
    async fn end(mut self) {
        self.monitor.stop.stop();
        self.guard.abort();
        self.mover.abort();
        self.serving.finish(self.grace).await;
        self.pushing.finish().await;
        self.reporting.finish().await;
        self.mirror_thread.stop().await;
        self.tracer.flush().await;
        // Remove the socket while the directory is still locked. Afterwards, the path may belong to the next
        // process.
        drop(self.serving);
    }
}
