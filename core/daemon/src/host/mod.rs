//! Runs the server in the role that its data directory records: a single host, a member or an agent.
//!
//! The [`commands`] of `cfgctl` prepare another role beside the running server. The process then stops that server,
//! makes the switch in the [`data_dir`], and starts the next one with the same socket and mirror.

mod automatic;
mod commands;
mod console;
mod join;
mod known_clusters;
mod leave;
mod running;
mod settings;
mod superseded;

use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use cfgstore_client::ErrorKind;
use cfgstore_client::host::HostPaths;
use cfgstore_join::{Folder, Kind, Node};
use cfgstore_os::data_dir::{self, Replace, Stage};
use cfgstore_process::{Termination, TerminationSignals};
use cfgstore_server::{LocalCall, Supervisor};
use cfgstore_tls::PrivateKey;
use tokio::sync::mpsc;

use crate::backups::Backups;
use crate::hooks::temporary;
use crate::rejection::{Rejected, is_unknown_member};
use crate::{Flags, Hooks, readiness};
use running::Running;

/// The target of these log lines.
const LOG: &str = "cfgstored";
const MAX_WAITING_CALLS: usize = 16;

type Outcome<T> = Result<T, Box<dyn Error>>;

/// What stays the same through all roles.
struct Host {
    flags: Flags,
    data_dir: PathBuf,
    supervisor: Supervisor,
    console: console::Console,
    /// Held while the host joins or leaves, which may itself take this member out of the membership.
    turn: tokio::sync::Mutex<()>,
    /// Set while a container's identity, which another may have left in its volume, is unconfirmed.
    is_new_container: std::cell::Cell<bool>,
    /// Why the last [`End::Switch`] failed.
    refusal: std::cell::RefCell<Option<String>>,
}

/// Why a server stops.
enum End {
    Exit,
    Restart,
    /// It restarts after this step, which sees the last state of the store.
    Switch(commands::Commit),
}

/// Serves until a signal arrives or the server must give up.
// The box keeps the future's code in this library.
pub fn serve(flags: Flags) -> futures_util::future::LocalBoxFuture<'static, Outcome<()>> {
    Box::pin(run(flags))
}

async fn run(flags: Flags) -> Outcome<()> {
    let (sender, mut calls) = mpsc::channel(MAX_WAITING_CALLS);
    let (on_bound, mut bound) = mpsc::unbounded_channel();
    let mut supervisor = Supervisor::new(sender);
    supervisor.bound = Some(on_bound);
    let host = Host {
        data_dir: flags.data_dir(),
        flags,
        turn: Default::default(),
        is_new_container: settings::has_entrypoint().into(),
        refusal: Default::default(),
        supervisor,
        console: Default::default(),
    };
    temporary::choose_directory(&host.data_dir);
    let mut signals = TerminationSignals::new()?;
    LazyLock::force(&automatic::PIPED_TOKEN);
    loop {
        let hooks = host.flags.hooks()?;
        let running = tokio::select! {
            running = host.start() => running?,
            never = readiness::report_slow_start(&mut bound) => match never {},
            Termination { name, .. } = signals.next() => return Err(format!("interrupted by {name} during startup").into()),
        };
        running.set_marks();
        let _hooks = Hooks::start(hooks, running.socket(), running.data_dir(), running.registry())?;
        let backups = host.backups(&running);
        readiness::report();
        let end = tokio::select! {
            // An agent that has already been refused must not report that it is ready.
            biased;
            end = host.supervise(&running) => end,
            never = running.announce(host.folder().has_node()) => match never {},
            Termination { name, .. } = signals.next() => {
                tracing::info!(target: LOG, signal = name, "shutting down");
                Ok(End::Exit)
            }
            never = Backups::run(backups.as_deref()) => match never {},
            never = console::maintain(&host, &running) => match never {},
            never = known_clusters::maintain(&host) => match never {},
            end = commands::serve(&host, &running, backups.as_deref(), &mut calls) => Ok(end),
        };
        tokio::select! {
            () = running.shutdown() => {}
            () = refuse(&mut calls) => {}
            Termination { name, .. } = signals.next() => return Err(format!("shutdown aborted by a second signal, {name}").into()),
        }
        console::close(&host).await;
        match end? {
            End::Exit => return Ok(()),
            End::Restart => {}
            End::Switch(commit) => {
                if let Err(error) = commit() {
                    tracing::warn!(target: LOG, reason = error.message, "the host keeps its role");
                    host.refusal.replace(Some(error.message));
                    continue;
                }
            }
        }
        tracing::info!(target: LOG, "restarting the server for the host's new role");
    }
}

/// The shutdown would wait for a call that nobody answers.
async fn refuse(calls: &mut mpsc::Receiver<LocalCall>) {
    while calls.recv().await.is_some() {}
}

/// Nothing but its key proves who a host is, so no member can replace that file.
fn check_key(folder: &Folder, node: &Node) -> Outcome<()> {
    let Err(error) = folder.key() else {
        return Ok(());
    };
    // A key that this process may not read, or that has another owner, can be intact.
    let is_lost = std::fs::File::open(folder.identity().key_file).map_or_else(
        |error| error.kind() == std::io::ErrorKind::NotFound,
        |file| !std::io::read_to_string(file).is_ok_and(|it| PrivateKey::parse(&it).is_ok()),
    );
    if !is_lost {
        return Ok(());
    }
    let otherwise = match node.kind == Kind::Member && node.members.len() == 1 {
        true => "run `cfgctl backup restore`, which loses the writes since the backup".to_owned(),
        false => format!(
            "run `cfgctl cluster remove {}` on a member, and then `cfgctl leave --force` and `cfgctl join TOKEN` here. Linked sites fail in between, and the token needs their --env",
            node.name
        ),
    };
    Err(format!(
        "{}; put the file back if you can. Otherwise {otherwise}",
        error.message
    )
    .into())
}

impl Host {
    fn folder(&self) -> Folder {
        Folder::of_host(&self.data_dir)
    }

    /// Returns `None` on a single host, and if flags choose the cluster.
    fn node(&self) -> cfgstore_client::Result<Option<Node>> {
        let folder = self.folder();
        // A damaged identity must not lead to a private store.
        let has_joined = folder.has_node() || folder.identity().key_file.exists();
        (has_joined && !self.flags.has_endpoints())
            .then(|| folder.node())
            .transpose()
    }

    /// A host that was forgotten returns by itself, and one that was removed does not.
    fn may_return(&self, node: &Node, refusal: ErrorKind) -> bool {
        node.is_ephemeral
            && (refusal == ErrorKind::NotFound || refusal == ErrorKind::Denied && self.is_new_container.get())
    }

    fn lock(&self) -> Outcome<()> {
        Ok(self.supervisor.lock(&HostPaths::new(&self.data_dir))?)
    }

    async fn start(&self) -> Outcome<Running> {
        if !self.flags.has_endpoints() {
            self.finish_switch()?;
            if self.node()?.is_none() {
                data_dir::guard_against_older_versions(&self.data_dir, false);
                if automatic::join_at_start(self).await? {
                    return Ok(self.seed_settings()?.start().await?);
                }
                self.finish_switch()?;
            }
            automatic::check_at_start(self).await?;
        }
        let (mut node, folder) = (self.node()?, self.folder());
        if let Some(node) = node.as_mut().filter(|node| node.is_founding) {
            node.founded = cfgstore_join::now();
        }
        if let Some(node) = &node {
            check_key(&folder, node)?;
        }
        if node.as_ref().is_some_and(|node| node.kind == Kind::Host) {
            self.lock()?;
            cfgstore_join::enroll::repair_certificate(&folder).await.map_err(|error| {
                format!("this host's certificate is damaged, and no member has replaced it: {}; if the members work, run `cfgctl join TOKEN`", error.message)
            })?;
        }
        let settings = self.settings(node.as_ref())?;
        if node.is_none() && matches!(settings, settings::Settings::Member(..)) {
            self.refuse_to_replace_agent()?;
        }
        if let Some(node) = &node {
            self.lock()?;
            known_clusters::update_at_start(self, node);
        }
        if node.as_ref().is_some_and(|node| node.kind == Kind::Host) {
            data_dir::guard_against_older_versions(&self.data_dir, true);
        }
        let Some(node) = node.filter(|node| node.kind == Kind::Member) else {
            return Ok(settings.start().await?);
        };
        // The certificate may have expired. If the disk is full, the member still starts, and tries again.
        if let Err(error) = folder.save_keychain(&folder.keychain()?, &node) {
            tracing::warn!(target: LOG, %error, "cannot renew the certificate");
        }
        if !superseded::was_removed(self, &node).await {
            match settings.start().await {
                Err(error) if is_unknown_member(&error) => {}
                started => return Ok(started?),
            }
        }
        self.become_agent(node)?;
        Box::pin(self.start()).await
    }

    /// As an agent, a former member starts no private store, and can take `cfgctl join`.
    fn become_agent(&self, node: Node) -> Outcome<()> {
        tracing::warn!(target: LOG, "this member was removed, or has lost its data; `cfgctl join` adds it again");
        let staged = data_dir::stage(&self.data_dir, Stage::New)?;
        self.folder().copy_as_agent(node, &Folder::of_host(&staged))?;
        Ok(data_dir::commit(&staged, Replace::Store)?)
    }

    fn backups(&self, running: &Running) -> Option<Arc<Backups>> {
        let state = self.supervisor.backups.clone();
        state.send_replace(Default::default());
        let backups = Backups::new(&self.flags.backups, running.context()?.clone(), state).into();
        running.registry().register(&backups);
        Some(backups)
    }

    fn finish_switch(&self) -> Outcome<()> {
        if data_dir::is_pending(&self.data_dir) {
            self.lock()?;
            if let Some(aside) = data_dir::finish(&self.data_dir)? {
                tracing::info!(target: LOG, directory = %aside.display(), "set the previous store aside; delete it when you no longer need it");
            }
        }
        Ok(())
    }

    /// Waits until the server cannot go on as it is.
    async fn supervise(&self, running: &Running) -> Outcome<End> {
        let node = self.node()?;
        let server = match running {
            Running::Member(server) => server,
            Running::Agent(agent) => tokio::select! {
                reason = agent.gave_up() => return Err(Rejected(reason).into()),
                renewed = automatic::renew(self, agent), if node.is_some() => return renewed.map(|()| End::Restart),
                joined = automatic::keep_joining(self, true), if node.is_none() && !self.flags.has_endpoints() => {
                    return joined.map(|()| End::Restart);
                }
            },
        };
        tokio::select! {
            reason = server.displaced() => return Err(reason.into()),
            () = server.removed() => {}
            () = superseded::replaced(self, server), if node.is_some() => {}
        }
        let _turn = self.turn.lock().await;
        let Some(node) = self.node()? else {
            // Exit with status 0, like etcd: the removal was intentional, and a supervisor should not restart the process.
            tracing::warn!(
                target: LOG,
                "shutting down: this member was removed from its cluster. Its data directory can no longer be used: \
                 remove it before a new member is started there"
            );
            return Ok(End::Exit);
        };
        self.become_agent(node)?;
        Ok(End::Restart)
    }
}
