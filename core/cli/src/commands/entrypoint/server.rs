//! Starts a container's `cfgstored`, and starts it again after a crash, with exponential backoff. The server is either
//! an agent, which follows a cluster, or a standalone store.

use std::fs::File;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use cfgstore_client::autostart::{STARTED_BY_CLIENT, as_owner_of, find_binary, pass_members, pass_token};
use cfgstore_client::container::{EXPORTED_FROM_VARIABLE, RUN_VARIABLE, STARTED_BY_ENTRYPOINT};
use cfgstore_client::host::HostPaths;
use cfgstore_client::{Options, Secret};

use super::volume;
use crate::failure::Failure;
use crate::steps::local::path_failure;
use crate::sys::{self, init};
use cfgstore_site::access::Account;

/// The limits of the exponential backoff between two starts.
const MIN_RESTART_DELAY: Duration = Duration::from_millis(250);
const MAX_RESTART_DELAY: Duration = Duration::from_secs(30);

/// The source from which an agent copies the store.
pub enum Upstream {
    /// The cluster of a join token, which is kept both as its text and parsed.
    Token(Secret, Box<cfgstore_join::Token>),
    /// The servers that these options name.
    Members(Box<Options>),
}

/// The settings and the state of one `cfgstored` process.
pub struct Server {
    /// The server's data directory.
    pub paths: HostPaths,
    /// The user id under which root starts the server. With `None`, the server runs as this process's user.
    pub owner: Option<u32>,
    /// For an agent: its source, and the directory of its socket and of its mirror, the copy of the store in shared
    /// memory. It is `None` for a standalone store.
    pub agent: Option<(Upstream, HostPaths)>,
    /// Whether it admits every user who can reach its socket.
    pub admits_all_users: bool,
    /// The locked file that gives this container the right to run the server. `None` until `try_lock_data_dir` gets the
    /// lock, which another container with the same volume may hold.
    pub start_lock: Option<File>,
    /// The server's process id, while it runs.
    pub process: Option<u32>,
    /// The id of the store from which the container's outage copy was exported, if it has one. An outage copy is a file
    /// with the variables, for a start while the cluster is down.
    pub exported_from: Option<u64>,
    /// Identifies this run of the container, so that the cluster can tell a restarted container from a restarted agent.
    run_id: u64,
    /// When the server was last started.
    started_at: Instant,
    /// The least time from the last start to the next one.
    restart_delay: Duration,
}

impl Server {
    pub fn new(dir: PathBuf, owner: Option<u32>) -> Server {
        Server {
            paths: HostPaths::new(dir),
            owner,
            agent: None,
            admits_all_users: true,
            start_lock: None,
            exported_from: None,
            run_id: cfgstore_os::now_unix_ms(),
            process: None,
            started_at: Instant::now(),
            restart_delay: Duration::ZERO,
        }
    }

    /// Returns whether this container has the right to run the server, and takes it if it is free.
    pub fn try_lock_data_dir(&mut self) -> Result<bool, Failure> {
        if self.start_lock.is_none() {
            let dir = self.paths.data_dir();
            self.start_lock = as_owner_of(dir, || volume::try_lock_dir(dir)).map_err(path_failure(dir))?;
        }
        Ok(self.start_lock.is_some())
    }

    pub fn token(&self) -> Option<&cfgstore_join::Token> {
        match &self.agent {
            Some((Upstream::Token(_, token), _)) => Some(token),
            _ => None,
        }
    }

    /// Returns whether this is an agent that has a token, but has not joined its cluster yet.
    pub fn awaits_join(&self) -> bool {
        self.token().is_some() && !self.paths.has_joined()
    }

    /// Returns whether this is an agent that does not listen on its socket, and so cannot tell its cluster that the
    /// container ends.
    pub fn is_agent_down(&self) -> bool {
        self.agent
            .as_ref()
            .is_some_and(|(_, runtime_paths)| UnixStream::connect(runtime_paths.socket()).is_err())
    }

    /// Starts the server, unless it runs, its delay has not passed, or another container runs it.
    pub fn start_if_due(&mut self) -> Result<(), Failure> {
        let is_due = self.process.is_none() && self.started_at.elapsed() >= self.restart_delay;
        if !is_due || !self.try_lock_data_dir().unwrap_or(false) {
            return Ok(());
        }

        // The delay doubles with each start. It is reset if the last start is long ago: at least twice the longest
        // delay, so that the delay itself is not mistaken for uptime.
        let previous_start = std::mem::replace(&mut self.started_at, Instant::now());
        let was_stable = previous_start.elapsed() > 2 * MAX_RESTART_DELAY;
        self.restart_delay = if was_stable {
            MIN_RESTART_DELAY
        } else {
            (self.restart_delay * 2).clamp(MIN_RESTART_DELAY, MAX_RESTART_DELAY)
        };

        let binary = find_binary(None)?;
        let mut command = self.build_command(&binary)?;
        self.process = Some(init::spawn(&mut command).map_err(path_failure(&binary))?);
        Ok(())
    }

    /// Builds the command that starts the server.
    fn build_command(&self, binary: &Path) -> Result<Command, Failure> {
        let mut command = Command::new(binary);
        command.arg("--data-dir").arg(self.paths.data_dir());
        // The container's standard input and output belong to its application, which may be a job that prints a result.
        command.stdin(Stdio::null()).stdout(Stdio::null());

        // The entrypoint chooses the paths itself, and the server would refuse a variable that contradicts an option.
        command.env_remove("ETCD_CONFIG_FILE").env_remove("ETCD_DATA_DIR");
        command.env(
            "ETCD_LOG_LEVEL",
            std::env::var_os("ETCD_LOG_LEVEL").unwrap_or("warn".into()),
        );
        if self.admits_all_users {
            // With this variable, only the mode of the socket's directory decides who may use the server.
            command.env(STARTED_BY_ENTRYPOINT, "1");
        }
        command.env(RUN_VARIABLE, self.run_id.to_string());
        if let Some(cluster_id) = self.exported_from {
            command.env(EXPORTED_FROM_VARIABLE, cluster_id.to_string());
        }

        if let Some((upstream, runtime_paths)) = &self.agent {
            command.env_remove("ETCD_SOCKET").env_remove("ETCD_MIRROR_DIR");
            command.arg("--socket").arg(runtime_paths.socket());
            command.arg("--mirror-dir").arg(runtime_paths.mirror_link());
            match upstream {
                Upstream::Token(token, _) => pass_token(&mut command, token)?,
                Upstream::Members(options) => pass_members(
                    &mut command,
                    &options.address.urls(),
                    &options.tls,
                    options.credentials.as_ref(),
                )?,
            }
        } else {
            command.env(STARTED_BY_CLIENT, "1");
        }

        if let Some(owner) = self.owner.map(Account::with_id) {
            command.uid(owner.uid).gid(owner.gid);
        }
        sys::start_in_new_session(&mut command);
        sys::terminate_with_parent(&mut command);
        Ok(command)
    }
}
