//! Startup and shutdown of a server.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use cfgstore_host::discovery::HostServices;
use cfgstore_host::grpc;
use cfgstore_host::host::guard;
use cfgstore_host::host::mirror::{Mirror, MirrorThread};
use cfgstore_host::host::rules::Rules;
use cfgstore_host::listeners::{Endpoint, Host, Listener, Listeners, Serving, Urls};
use cfgstore_host::net::budget::MemoryBudget;
use cfgstore_host::role::Role;
use cfgstore_replica::{CompactionHook, Member};
use cfgstore_server_base::certificates::Certificates;
use cfgstore_server_base::data_dir::{self, DataDirLock};
use cfgstore_server_base::metrics::{Pushing, Registry};
use cfgstore_server_base::placed::TrackedFile;
use cfgstore_server_base::start_error::StartError;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::config::Config;
use crate::context::Context;
use crate::features::{self, Features};
use crate::no_data;
use crate::service::Gate;
use crate::tasks::compaction_hashes::CompactionHashes;
use crate::tasks::disk_alarm::DiskAlarm;
use crate::tasks::{Tasks, compactor, free_memory, leader_loss};
use crate::watch::{self, Hub};
use crate::zookeeper;

/// A running server: one member, its services and the host's mirror.
///
/// It runs on the tokio runtime that started it; a current-thread runtime is fastest. Dropping it starts
/// [`Server::shutdown`] without waiting. No acknowledged write is lost in either case.
#[derive(Debug)]
pub struct Server {
    /// `None` once the shutdown has started.
    running: Option<Running>,
    data_dir: PathBuf,
    socket: PathBuf,
    urls: Urls,
    registry: Registry,
}

struct Running {
    ctx: Arc<Context>,
    mirror: MirrorThread,
    serving: Serving,
    pushing: Pushing,
    tasks: Tasks,
    _lock: Arc<DataDirLock>,
}

impl Drop for Server {
    fn drop(&mut self) {
        let Some(running) = self.running.take() else {
            return;
        };
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn(running.end())),
            // The runtime is gone, but the member's log still runs. Keep the data directory locked.
            Err(_) => std::mem::forget(running),
        }
    }
}

impl std::fmt::Debug for Running {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Running").finish_non_exhaustive()
    }
}

impl Server {
    /// Starts a server. Returns once the member is open, the mirror is published and all addresses are bound.
    /// A cluster member may still be waiting for its peers; see [`Server::ready`].
    // The future is boxed so that its code is compiled once here, not in every calling crate.
    pub fn start(config: Config) -> BoxFuture<'static, Result<Server, StartError>> {
        Server::start_with(config, Vec::new())
    }

    /// Like [`Server::start`], with further protocols.
    pub fn start_with(
        config: Config,
        listeners: Vec<Box<dyn Listener>>,
    ) -> BoxFuture<'static, Result<Server, StartError>> {
        Server::open(config, listeners).boxed()
    }

    async fn open(mut config: Config, listeners: Vec<Box<dyn Listener>>) -> Result<Server, StartError> {
        config.validate()?;
        data_dir::check_no_member_below(&config.data_dir)?;
        if config.node.is_none() && cfgstore_join::IdentityFolder::of_host(&config.data_dir).has_node() {
            return Err(StartError::config(
                "--data-dir",
                "belongs to a host of a cluster, which only cfgstored can run",
            ));
        }
        let lock = cfgstore_server_base::supervisor::lock(config.supervisor.as_ref(), &config.paths())?;
        let rules = Rules::load(&config)?;
        let listeners = Listeners::bind(&mut config, &rules, listeners).await?;
        for warning in config.transport_warnings() {
            tracing::warn!("{warning}");
        }

        let mut member_config = config.member_config();
        member_config.peer_tls = config.start_peer_tls()?;
        let certificates = Certificates {
            client: listeners.tls.clone(),
            peer: member_config.peer_tls.clone(),
            console: config.console_tls.clone(),
            agent: None,
            is_self_renewing: config.node.is_some(),
        }
        .start_monitoring();
        let hashes = CompactionHashes::default();
        // The hub is created after the member opens. No watch exists before that.
        let hub = Arc::new(OnceLock::<Hub>::new());
        let (compared, policy) = (hashes.clone(), config.auto_compaction);
        let watched = hub.clone();
        member_config.on_compaction = CompactionHook::new(move |before, revision| {
            if let Some(hub) = watched.get() {
                hub.compacting(&before, revision);
            }
            // Bounded history is compacted too often to hash the store each time.
            if !policy.is_bounded(&before) {
                compared.compacting(before, revision);
            }
        });
        no_data::decide_for_new_store(&config)?;
        let member = Member::open(member_config).await?;
        let ctx = Arc::new(Context::new(member.clone(), config, hashes, certificates));
        // This is the only call of `set`, so it cannot fail.
        let _ = hub.set(ctx.hub.clone());
        match Server::serve(&ctx, &rules, listeners, lock.placed.clone()).await {
            Ok((mirror, serving, tasks, urls)) => Ok(Server {
                data_dir: ctx.config.data_dir.clone(),
                socket: ctx.config.socket_path(),
                urls,
                registry: ctx.metrics.registry.clone(),
                running: Some(Running {
                    pushing: Pushing::start(&ctx.metrics.registry, &ctx.config.metrics, &ctx.config.otlp),
                    ctx,
                    mirror,
                    serving,
                    tasks,
                    _lock: lock,
                }),
            }),
            Err(error) => {
                if let Err(error) = member.shutdown().await {
                    tracing::warn!(%error, "the member did not shut down cleanly");
                }
                Err(error)
            }
        }
    }

    /// Starts the mirror, the services and the background tasks.
    async fn serve(
        ctx: &Arc<Context>,
        rules: &Rules,
        mut listeners: Listeners,
        lock: TrackedFile,
    ) -> Result<(MirrorThread, Serving, Tasks, Urls), StartError> {
        zookeeper::check_prefix(ctx)?;
        if let Some(no_data) = ctx.no_data {
            tracing::error!("{}", no_data.message());
        }
        let (member, secrets) = (ctx.member.clone(), ctx.secrets.clone());
        let thread = crate::mirror::start(member, secrets, &ctx.config, rules, ctx.no_data).await?;
        let opened = HostServices::open_discovery(&ctx.config, thread.mirror(), None);
        let (discovery, urls) = match opened.and_then(|discovery| Ok((discovery, listeners.publish()?))) {
            Ok(opened) => opened,
            Err(error) => {
                thread.stop().await;
                return Err(error);
            }
        };
        let mirror = thread.mirror();
        // Tasks may write, so none starts before the last step that can fail.
        let mut tasks = Tasks::new(ctx.member.clone());
        let features = features::start(ctx, mirror, &mut tasks);
        zookeeper::start(ctx, &mut tasks);
        mirror.register(&ctx.metrics.registry);
        let [remote, local] = [false, true].map(|local| grpc_server(ctx, &features, mirror, local));
        let role = Role::Member(ctx.clone());
        let services = HostServices::new(discovery, role.clone(), local);
        let [remote, local] =
            [Arc::new(remote), services.build_grpc_server()].map(|grpc| Endpoint::new(&role, grpc));
        let mut serving = listeners.serve(mirror, &services, remote, local.clone());
        serving.adopt_locks(ctx.handover.clone(), rules, &local);
        let guarded = ctx.clone();
        tasks.spawn(async move {
            let member = Some(guarded.member.clone());
            guard::run(guarded.config.paths(), lock, member, &guarded.stop).await;
        });
        tasks.spawn(watch::run(ctx.clone()));
        tasks.spawn(leader_loss::watch(ctx.clone()));
        tasks.lead(ctx, DiskAlarm::new);
        tasks.spawn(free_memory::run(ctx.clone()));
        compactor::start(ctx, &mut tasks);
        tasks.spawn(ctx.compaction_hashes.clone().run(ctx.long_work.clone()));
        Ok((thread, serving, tasks, urls))
    }

    /// The member and its settings, until the shutdown.
    pub fn context(&self) -> Option<&Arc<Context>> {
        self.running.as_ref().map(|running| &running.ctx)
    }

    /// What a listener needs that starts later than the server, until the shutdown.
    pub fn host(&self) -> Option<&Host> {
        self.running.as_ref()?.serving.host.as_ref()
    }

    /// The data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// The host's unix socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Returns the mirror directory, or `None` if no process has requested the mirror yet
    /// ([`MirrorUse::OnDemand`](crate::MirrorUse::OnDemand)).
    pub fn mirror_dir(&self) -> Option<PathBuf> {
        self.running.as_ref()?.mirror.mirror().dir()
    }

    /// The addresses for etcd's API besides the host's socket, with the ports that the system chose.
    pub fn urls(&self) -> &[String] {
        self.urls.of("clients")
    }

    /// The addresses of every listener.
    pub fn listening(&self) -> &Urls {
        &self.urls
    }

    /// The server's metrics.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Waits until the member can serve requests. In a cluster, that requires a leader and peers that know
    /// this member.
    pub async fn ready(&self) {
        match &self.running {
            Some(running) => running.ctx.member.ready().await,
            None => std::future::pending().await,
        }
    }

    /// Waits until the member learns that it was removed from its cluster. The caller should then shut down
    /// the server.
    pub async fn removed(&self) {
        match &self.running {
            Some(running) => running.ctx.member.removed().await,
            None => std::future::pending().await,
        }
    }

    /// Waits until the data directory, its lock or the log is removed, moved or replaced, and returns an
    /// explanation. The server has then stopped serving, and the caller should shut it down.
    pub async fn displaced(&self) -> String {
        match &self.running {
            Some(running) => running.ctx.stop.abandoned().await,
            None => std::future::pending().await,
        }
    }

    /// Shuts down gracefully. Stops accepting connections, ends watches and waiting calls with `Unavailable`,
    /// and waits up to `shutdown_grace` for calls in flight. Then closes the mirror (readers keep
    /// their data) and the member, and removes the sockets.
    pub async fn shutdown(mut self) {
        if let Some(running) = self.running.take() {
            running.end().await;
        }
    }
}

/// Creates a member's services for either local or remote clients.
fn grpc_server(ctx: &Arc<Context>, features: &Arc<Features>, mirror: &Mirror, local: bool) -> grpc::Server {
    // Local and remote clients have separate budgets, so neither group can starve the other.
    let request_budget = MemoryBudget::new(ctx.config.max_pending_bytes());
    grpc::Server {
        calls: ctx.metrics.calls.clone(),
        tracer: ctx.tracer.clone(),
        backend: Box::new(Gate::new(ctx, features, request_budget, mirror, local)),
    }
}

impl Running {
    async fn end(mut self) {
        self.ctx.stop.stop();
        self.serving.finish(self.ctx.config.shutdown_grace).await;
        self.pushing.finish().await;
        self.tasks.finish().await;
        self.serving.background.abort_all();
        self.mirror.stop().await;
        if let Err(error) = self.ctx.member.shutdown().await {
            tracing::warn!(%error, "the member did not shut down cleanly");
        }
        self.ctx.tracer.flush().await;
        // Remove the socket files last, just before the data directory is unlocked.
        drop(self.serving);
    }
}
