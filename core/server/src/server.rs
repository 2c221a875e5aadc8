//! Startup and shutdown of a server.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use cfgstore_replica::{CompactionHook, Member};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;

use crate::certificates::Certificates;
use crate::config::{Config, ListenAddress};
use crate::context::Context;
use crate::host::data_dir::{self, DataDirLock};
use crate::host::mirror::MirrorThread;
use crate::host::placed::Placed;
use crate::host::rules::Rules;
use crate::host::{guard, member_source};
use crate::metrics::{self, Pushing, Registry};
use crate::net::routes::{Listeners, Serving};
use crate::service::{Hosts, share_roster};
use crate::start_error::StartError;
use crate::tasks::compaction_hashes::CompactionHashes;
use crate::tasks::compactor;
use crate::tasks::disk_alarm;
use crate::tasks::free_memory;
use crate::tasks::leader_loss;
use crate::tasks::notify;
use crate::tasks::{enable_tree, reaper};
use crate::watch;
use crate::watch::Hub;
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
    urls: Vec<String>,
    http_urls: Vec<String>,
    metrics_urls: Vec<String>,
    zookeeper_urls: Vec<String>,
    registry: Registry,
}

struct Running {
    ctx: Arc<Context>,
    roster: JoinHandle<()>,
    mirror: MirrorThread,
    serving: Serving,
    pushing: Pushing,
    tasks: Vec<JoinHandle<()>>,
    _lock: DataDirLock,
}

impl Drop for Server {
    fn drop(&mut self) {
        let Some(running) = self.running.take() else {
            return;
        };
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn(running.end())),
            // The runtime is gone, but the member's threads still run. Keep the data directory locked.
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
        Server::open(config).boxed()
    }

    async fn open(mut config: Config) -> Result<Server, StartError> {
        config.validate()?;
        data_dir::check_no_member_below(&config.data_dir)?;
        let lock = data_dir::open(&config.paths())?;
        let rules = Rules::load(&config.local_access, &config.paths())?;
        // Bind before opening the member, so that an address in use is reported immediately.
        let listeners = Listeners::bind(&mut config, &rules).await?;
        for warning in config.transport_warnings() {
            tracing::warn!("{warning}");
        }

        let mut member_config = config.member_config();
        member_config.peer_tls = config.start_peer_tls()?;
        let certificates = Certificates {
            client: listeners.tls.clone(),
            peer: member_config.peer_tls.clone(),
            agent: None,
        }
        .monitored();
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
        let member = Member::open(member_config).await?;
        if let Some(warning) = config.users_warning(member.state().auth().is_enabled()) {
            tracing::warn!("{warning}");
        }
        let ctx = Arc::new(Context::new(member.clone(), config, hashes, certificates));
        // This is the only call of `set`, so it cannot fail.
        let _ = hub.set(ctx.hub.clone());
        match Server::serve(&ctx, &rules, listeners, lock.placed.clone()).await {
            Ok((mirror, serving, tasks)) => Ok(Server {
                data_dir: ctx.config.data_dir.clone(),
                socket: ctx.config.socket_path(),
                urls: urls(&ctx.config.listen),
                http_urls: urls(&ctx.config.listen_http),
                metrics_urls: urls(&ctx.config.listen_metrics),
                zookeeper_urls: urls(&ctx.config.zookeeper.listen),
                registry: ctx.metrics.registry.clone(),
                running: Some(Running {
                    roster: share_roster(&ctx, mirror.mirror()),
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
        lock: Placed,
    ) -> Result<(MirrorThread, Serving, Vec<JoinHandle<()>>), StartError> {
        enable_tree::check_prefix(ctx)?;
        let mirror = member_source::start(ctx.member.clone(), &ctx.config, rules).await?;
        ctx.metrics.registry.register(ctx);
        ctx.metrics.registry.register(&ctx.certificates);
        mirror.mirror().register(&ctx.metrics.registry);
        if let Err(error) = listeners.publish() {
            mirror.stop().await;
            return Err(error);
        }
        let serving = Serving::start(ctx, listeners, mirror.mirror());
        let guarded = ctx.clone();
        let mut tasks = vec![
            tokio::spawn(async move {
                guard::run(
                    guarded.config.paths(),
                    lock,
                    Some(guarded.member.clone()),
                    &guarded.stop,
                )
                .await;
            }),
            tokio::spawn(metrics::count_prefixes(ctx)),
            tokio::spawn(watch::run(ctx.clone())),
            tokio::spawn(leader_loss::watch(ctx.clone())),
            tokio::spawn(Hosts::note_readiness(ctx.clone())),
            tokio::spawn(notify::run(ctx.clone())),
            tokio::spawn(disk_alarm::watch(ctx.clone())),
            tokio::spawn(free_memory::run(ctx.clone())),
            tokio::spawn(compactor::run(ctx.clone(), ctx.config.auto_compaction)),
            tokio::spawn(ctx.compaction_hashes.clone().run(ctx.long_work.clone())),
            tokio::spawn(reaper::run(ctx.clone())),
        ];
        if ctx.config.zookeeper.is_enabled() {
            tasks.push(tokio::spawn(enable_tree::run(ctx.clone())));
            tasks.push(tokio::spawn(zookeeper::run(ctx.clone())));
        } else if ctx.member.state().tree_prefix().is_some() {
            tracing::warn!(
                "this store has served ZooKeeper's clients, but this member runs without --listen-zookeeper-urls"
            );
        }
        Ok((mirror, serving, tasks))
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

    /// The addresses served besides the host's socket, with the ports that the system chose.
    pub fn urls(&self) -> &[String] {
        &self.urls
    }

    /// The addresses that serve only HTTP, with the ports that the system chose.
    pub fn http_urls(&self) -> &[String] {
        &self.http_urls
    }

    /// The addresses that serve only metrics and health checks, with the ports that the system chose.
    pub fn metrics_urls(&self) -> &[String] {
        &self.metrics_urls
    }

    /// The addresses that serve ZooKeeper's protocol, with the ports that the system chose.
    pub fn zookeeper_urls(&self) -> &[String] {
        &self.zookeeper_urls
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
    /// and waits up to [`Config::shutdown_grace`] for calls in flight. Then closes the mirror (readers keep
    /// their data) and the member, and removes the sockets.
    pub async fn shutdown(mut self) {
        if let Some(running) = self.running.take() {
            running.end().await;
        }
    }
}

fn urls(addresses: &[ListenAddress]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}

impl Running {
    async fn end(self) {
        let Running {
            ctx,
            mirror,
            mut serving,
            roster,
            pushing,
            tasks,
            _lock,
        } = self;
        ctx.stop.stop();
        serving.finish(ctx.config.shutdown_grace).await;
        pushing.finish().await;
        let _ = roster.await;
        tasks.iter().for_each(JoinHandle::abort);
        mirror.stop().await;
        if let Err(error) = ctx.member.shutdown().await {
            tracing::warn!(%error, "the member did not shut down cleanly");
        }
        ctx.tracer.flush().await;
        // Remove the socket files last, just before the data directory is unlocked.
        drop(serving);
    }
}
