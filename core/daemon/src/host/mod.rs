//! Runs the server in the role that its data directory records.
//!
//! A *single host* has a store of its own. A *member* replicates the store of a cluster. An *agent* has no store, and
//! serves an application host from the members.
//!
//! The [`commands`] of `cfgctl` prepare another role beside the running server. The process then stops that server,
//! makes the switch in the [`data_dir`], and starts the next one with the same socket and *mirror*, which is the copy
//! of the data in shared memory from which local programs read.

mod automatic;
mod commands;
mod console;
mod follow_restore;
mod join;
mod known_clusters;
mod leave;
mod lost_store;
mod restore;
mod running;
mod settings;
mod superseded;
mod wording;

use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use cfgstore_client::ErrorKind;
use cfgstore_client::host::HostPaths;
use cfgstore_join::{IdentityFolder, Kind, Node};
use cfgstore_os::data_dir::{self, ReplaceScope, StagingPurpose};
use cfgstore_process::{Termination, TerminationSignals};
use cfgstore_server_base::supervisor::{LocalCall, Supervisor};
use cfgstore_tls::PrivateKey;
use tokio::sync::mpsc;

use crate::backups::Backups;
use crate::hooks::temporary;
use crate::rejection::{Rejected, is_unknown_member};
use crate::{Flags, Hooks, readiness};
use running::RunningServer;
use wording::StartupError;

/// The target of these log lines.
const LOG: &str = "cfgstored";
const MAX_QUEUED_CALLS: usize = 16;

/// An error ends the process.
type ServeResult<T> = Result<T, Box<dyn Error>>;

/// The state of this process that outlasts each server and role.
struct Host {
    flags: Flags,
    data_dir: PathBuf,
    /// The link to each server, which passes on the calls of `cfgctl` and keeps the data directory locked between
    /// servers.
    supervisor: Supervisor,
    console: console::Console,
    /// Held while the host joins, leaves or restores. Such a command may itself remove this member from the cluster, and
    /// [`Host::supervise`] must not react to the removal before the command has ended.
    join_lock: tokio::sync::Mutex<()>,
    /// Whether this is a container whose identity the cluster has not confirmed yet. Until then, the identity may be
    /// one that an earlier container has left in the volume.
    is_new_container: std::cell::Cell<bool>,
    /// Why the last [`StopReason::Switch`] failed.
    switch_failure: std::cell::RefCell<Option<String>>,
}

/// Why a server stops.
enum StopReason {
    Exit,
    Restart,
    /// The server restarts in another role after this step, which sees the last state of the store.
    Switch(commands::CommitFn),
}

/// Serves until a signal arrives or the server must give up.
// With a boxed future, the server's code is compiled in this library, and not in the binary that calls it.
pub fn serve(flags: Flags) -> futures_util::future::LocalBoxFuture<'static, ServeResult<()>> {
    Box::pin(run(flags))
}

async fn run(flags: Flags) -> ServeResult<()> {
    for folder in flags.written_folders() {
        cfgstore_site::application::check_export_folder(&folder)
            .map_err(|error| format!("cannot write to {}: {error}", folder.display()))?;
    }
    let (sender, mut calls) = mpsc::channel(MAX_QUEUED_CALLS);
    let (on_bound, mut bound) = mpsc::unbounded_channel();
    let mut supervisor = Supervisor::new(sender);
    supervisor.bound = Some(on_bound);
    let host = Host {
        data_dir: flags.data_dir(),
        flags,
        join_lock: Default::default(),
        is_new_container: settings::is_started_by_entrypoint().into(),
        switch_failure: Default::default(),
        supervisor,
        console: Default::default(),
    };
    temporary::choose_temp_dir(&host.data_dir);
    let mut signals = TerminationSignals::new()?;
    LazyLock::force(&automatic::PIPED_TOKEN);

    // Each round runs one server, in the role that the data directory has by then.
    loop {
        let hooks = host.flags.hooks()?;
        let running = tokio::select! {
            running = host.start() => running?,
            never = readiness::notify_after_slow_start(&mut bound) => match never {},
            Termination { name, .. } = signals.next() => return Err(format!("interrupted by {name} during startup").into()),
        };
        running.write_marker_file();
        let _hooks = Hooks::start(hooks, running.socket(), running.data_dir(), running.registry())?;
        let backups = host.create_backups(&running);
        readiness::notify_started();

        // Serve until one of these gives a reason to stop. The others only run alongside.
        let stop_reason = tokio::select! {
            // An agent that has already been refused must not report that it is ready.
            biased;
            reason = host.supervise(&running) => reason,
            never = running.announce_ready(host.identity_folder().has_node()) => match never {},
            Termination { name, .. } = signals.next() => {
                tracing::info!(target: LOG, signal = name, "shutting down");
                Ok(StopReason::Exit)
            }
            never = Backups::run(backups.as_deref()) => match never {},
            never = console::refresh_periodically(&host, &running) => match never {},
            never = known_clusters::keep_file_updated(&host) => match never {},
            commit = follow_restore::run(&host, &running) => Ok(StopReason::Switch(commit)),
            reason = commands::serve(&host, &running, backups.as_deref(), &mut calls) => Ok(reason),
        };

        tokio::select! {
            () = running.shutdown() => {}
            () = drop_incoming_calls(&mut calls) => {}
            Termination { name, .. } = signals.next() => return Err(format!("shutdown aborted by a second signal, {name}").into()),
        }
        console::close(&host).await;

        match stop_reason? {
            StopReason::Exit => return Ok(()),
            StopReason::Restart => {}
            StopReason::Switch(commit) => {
                if let Err(error) = commit() {
                    tracing::warn!(target: LOG, reason = error.message, "the host keeps its role");
                    host.switch_failure.replace(Some(error.message));
                    continue;
                }
            }
        }
        tracing::info!(target: LOG, "restarting the server for the host's new role");
    }
}

/// Drops the calls that arrive during a shutdown, which would otherwise wait for their answers.
async fn drop_incoming_calls(calls: &mut mpsc::Receiver<LocalCall>) {
    while calls.recv().await.is_some() {}
}

/// Fails if the host's private key is lost. Nothing else proves who a host is, so no member can replace that file.
fn check_private_key(folder: &IdentityFolder, node: &Node) -> ServeResult<()> {
    let Err(error) = folder.key() else {
        return Ok(());
    };
    // A key that this process may not read, or that has another owner, can be intact.
    let is_lost = match std::fs::File::open(folder.identity().key_file) {
        Ok(file) => !std::io::read_to_string(file).is_ok_and(|pem| PrivateKey::parse(&pem).is_ok()),
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    };
    if !is_lost {
        return Ok(());
    }
    let is_only_member = node.kind == Kind::Member && node.members.len() == 1;
    Err(StartupError::LostKey {
        error,
        name: &node.name,
        is_only_member,
    }
    .into())
}

impl Host {
    /// Returns the folder with the host's key, certificate and role.
    fn identity_folder(&self) -> IdentityFolder {
        IdentityFolder::of_host(&self.data_dir)
    }

    /// Returns the host's identity in its cluster. It has none as a single host, and if flags choose the cluster.
    fn node(&self) -> cfgstore_client::Result<Option<Node>> {
        let folder = self.identity_folder();
        // A key without its record also counts, so that a damaged identity is an error. The host would otherwise start
        // as a single host with an empty store.
        let has_joined = folder.has_node() || folder.identity().key_file.exists();
        if !has_joined || self.flags.has_endpoints() {
            return Ok(None);
        }
        folder.node().map(Some)
    }

    /// Returns whether a host may join again without a command after its cluster has refused it. Only an *ephemeral*
    /// host may, which is one that the cluster can forget while it is away. It depends on the `refusal`:
    ///
    /// - `NotFound`: the cluster has forgotten the host, so it may join again.
    /// - `Denied`: the host was removed, so it may not. The exception is a new container, which has only found the
    ///   removed identity in its volume.
    fn may_rejoin(&self, node: &Node, refusal: ErrorKind) -> bool {
        let was_forgotten = refusal == ErrorKind::NotFound;
        let is_earlier_containers_identity = refusal == ErrorKind::Denied && self.is_new_container.get();
        node.is_ephemeral && (was_forgotten || is_earlier_containers_identity)
    }

    /// Takes the lock of the data directory.
    fn lock_data_dir(&self) -> ServeResult<()> {
        Ok(self.supervisor.lock(&HostPaths::new(&self.data_dir))?)
    }

    /// Completes any pending switch or automatic join, and starts the server of the resulting role.
    async fn start(&self) -> ServeResult<RunningServer> {
        // With `--endpoints`, the server is an agent that is set up by hand, and join tokens do not apply.
        if !self.flags.has_endpoints() {
            self.finish_switch()?;
            data_dir::remove_wal_marker(&self.data_dir);
            lost_store::retire_only_member_without_log(self)?;
            if self.node()?.is_none() {
                // A *seed* is a file with a copy of the cluster's data, which an agent serves until it has joined.
                let serves_seed = automatic::join_at_start(self).await?;
                if serves_seed {
                    return Ok(self.seed_settings()?.start().await?);
                }
                self.finish_switch()?;
            }
            automatic::check_token_at_start(self).await?;
        }

        match self.node()? {
            Some(node) => self.start_joined(node).await,
            None => self.start_from_flags().await,
        }
    }

    /// Starts a single host, or a member or an agent of a cluster that is set up by hand.
    async fn start_from_flags(&self) -> ServeResult<RunningServer> {
        let settings = self.build_settings(None)?;
        if matches!(settings, settings::Settings::Member(..)) {
            self.refuse_to_replace_agent()?;
        }
        Ok(settings.start().await?)
    }

    /// Starts a member or an agent of a cluster with join tokens.
    async fn start_joined(&self, mut node: Node) -> ServeResult<RunningServer> {
        let folder = self.identity_folder();
        // The founder is the member that has just created or restored the cluster.
        if node.is_founding {
            node.founded = cfgstore_join::now();
        }
        check_private_key(&folder, &node)?;
        if node.kind == Kind::Host {
            self.lock_data_dir()?;
            cfgstore_join::enroll::repair_certificate(&folder)
                .await
                .map_err(|error| StartupError::DamagedCertificate { error })?;
        }

        let settings = self.build_settings(Some(&node))?;
        self.lock_data_dir()?;
        known_clusters::record_accepted_token(self, &node);
        if node.kind != Kind::Member {
            return Ok(settings.start().await?);
        }

        // A member signs its own certificate, which may have expired. Saving the keychain renews it. If the disk is
        // full, the member still starts, and tries again later.
        if let Err(error) = folder.save_keychain(&folder.keychain()?, &node) {
            tracing::warn!(target: LOG, %error, "cannot renew the certificate");
        }
        if !superseded::was_removed(self, &node).await {
            match settings.start().await {
                // This error also shows a removal, so it leads to the same switch below.
                Err(error) if is_unknown_member(&error) => {}
                started => return Ok(started?),
            }
        }

        // The cluster no longer has this member.
        self.become_agent(node)?;
        Box::pin(self.start()).await
    }

    /// Commits the switch of a former member to an agent. As an agent, the host does not open an empty store of its
    /// own, and still accepts `cfgctl join`.
    fn become_agent(&self, node: Node) -> ServeResult<()> {
        tracing::warn!(target: LOG, "this member was removed, or has lost its data; `cfgctl join` adds it again");
        let staged = data_dir::create_staging_dir(&self.data_dir, StagingPurpose::New)?;
        self.identity_folder()
            .copy_as_agent(node, &IdentityFolder::of_host(&staged))?;
        Ok(data_dir::commit_staged(&staged, ReplaceScope::Store)?)
    }

    /// Sets up the automatic backups of a member. An agent has none.
    fn create_backups(&self, running: &RunningServer) -> Option<Arc<Backups>> {
        let state = self.supervisor.backups.clone();
        state.send_replace(Default::default());
        let backups = Backups::new(&self.flags.backups, running.context()?.clone(), state).into();
        running.registry().register(&backups);
        Some(backups)
    }

    /// Moves the files of a committed switch into their places, if one is pending.
    fn finish_switch(&self) -> ServeResult<()> {
        if data_dir::is_switch_pending(&self.data_dir) {
            self.lock_data_dir()?;
            if let Some(aside) = data_dir::complete_switch(&self.data_dir)? {
                tracing::info!(target: LOG, directory = %aside.display(), "set the previous store aside; delete it when you no longer need it");
            }
        }
        Ok(())
    }

    /// Waits until the server must stop or change its role, and returns why.
    async fn supervise(&self, running: &RunningServer) -> ServeResult<StopReason> {
        let node = self.node()?;
        let may_retry = true;
        let server = match running {
            RunningServer::Member(server) => server,
            RunningServer::Agent(agent) => tokio::select! {
                reason = agent.gave_up() => return Err(Rejected(reason).into()),
                // An agent that has joined renews its certificate. One that serves a seed still has to join.
                renewed = automatic::renew_registration(self, agent), if node.is_some() => return renewed.map(|()| StopReason::Restart),
                joined = automatic::join_with_retries(self, may_retry), if node.is_none() && !self.flags.has_endpoints() => {
                    return joined.map(|()| StopReason::Restart);
                }
            },
        };

        // A member runs until its data directory is moved or deleted (`displaced`), or its cluster has removed it. A
        // member with a join token also watches for a removal that Raft does not tell it of.
        tokio::select! {
            reason = server.displaced() => return Err(reason.into()),
            () = server.removed() => {}
            () = superseded::wait_until_removed(self, server), if node.is_some() => {}
        }

        // Wait for a running `cfgctl join` or `cfgctl leave`, which may have caused the removal.
        let _join_guard = self.join_lock.lock().await;
        let Some(node) = self.node()? else {
            // Exit with status 0, like etcd: the removal was intentional, and a supervisor should not restart the process.
            tracing::warn!(
                target: LOG,
                "shutting down: this member was removed from its cluster. Its data directory can no longer be used: \
                 remove it before a new member is started there"
            );
            return Ok(StopReason::Exit);
        };
        self.become_agent(node)?;
        Ok(StopReason::Restart)
    }
}
