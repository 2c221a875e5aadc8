//! Starts a container's `cfgstored`, and starts it again after a crash.

use std::fs::File;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use cfgstore_client::autostart::{STARTED_BY_CLIENT, as_owner_of, find_binary, pass_members, pass_token};
use cfgstore_client::container::{EXPORTED_FROM_VARIABLE, RUN_VARIABLE, STARTED_BY_ENTRYPOINT};
use cfgstore_client::host::HostPaths;
use cfgstore_client::{Options, Secret};

use super::volume;
use crate::failure::Failure;
use crate::steps::local::failed;
use crate::sys::{self, init};
use cfgstore_site::access::Account;

const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(30);

pub enum Upstream {
    Token(Secret, Box<cfgstore_join::Token>),
    Members(Box<Options>),
}

pub struct Server {
    pub paths: HostPaths,
    pub owner: Option<u32>,
    /// For an agent: whom it follows, and where its socket and mirror are.
    pub agent: Option<(Upstream, HostPaths)>,
    /// Whether it admits every user who can reach its socket.
    pub is_open: bool,
    /// `None` while another container runs this server.
    pub claim: Option<File>,
    pub process: Option<u32>,
    /// The store of the container's exported copy.
    pub exported_from: Option<u64>,
    /// Tells a restarted container from a restarted agent.
    run: u64,
    started: Instant,
    pause: Duration,
}

impl Server {
    pub fn new(dir: PathBuf, owner: Option<u32>) -> Server {
        Server {
            paths: HostPaths::new(dir),
            owner,
            agent: None,
            is_open: true,
            claim: None,
            exported_from: None,
            run: cfgstore_os::now_unix_ms(),
            process: None,
            started: Instant::now(),
            pause: Duration::ZERO,
        }
    }

    pub fn try_claim(&mut self) -> Result<bool, Failure> {
        if self.claim.is_none() {
            let dir = self.paths.data_dir();
            self.claim = as_owner_of(dir, || volume::claim(dir)).map_err(failed(dir))?;
        }
        Ok(self.claim.is_some())
    }

    pub fn token(&self) -> Option<&cfgstore_join::Token> {
        match &self.agent {
            Some((Upstream::Token(_, token), _)) => Some(token),
            _ => None,
        }
    }

    pub fn awaits_join(&self) -> bool {
        self.token().is_some() && !self.paths.has_joined()
    }

    /// Returns whether this is an agent that cannot sign off yet.
    pub fn is_down(&self) -> bool {
        self.agent
            .as_ref()
            .is_some_and(|it| UnixStream::connect(it.1.socket()).is_err())
    }

    pub fn start_if_due(&mut self) -> Result<(), Failure> {
        if self.process.is_some() || self.started.elapsed() < self.pause || !self.try_claim().unwrap_or(false)
        {
            return Ok(());
        }
        let was_stable = std::mem::replace(&mut self.started, Instant::now()).elapsed() > 2 * MAX_PAUSE;
        self.pause = (self.pause * if was_stable { 0 } else { 2 }).clamp(MIN_PAUSE, MAX_PAUSE);
        let binary = find_binary(None)?;
        let mut command = Command::new(&binary);
        command.arg("--data-dir").arg(self.paths.data_dir());
        // A job's output belongs to the job.
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .env_remove("ETCD_CONFIG_FILE");
        command.env(
            "ETCD_LOG_LEVEL",
            std::env::var_os("ETCD_LOG_LEVEL").unwrap_or("warn".into()),
        );
        command.envs(self.is_open.then_some((STARTED_BY_ENTRYPOINT, "1")));
        command.env(RUN_VARIABLE, self.run.to_string());
        command.envs(
            self.exported_from
                .map(|it| (EXPORTED_FROM_VARIABLE, it.to_string())),
        );
        if let Some((upstream, place)) = &self.agent {
            command
                .arg("--socket")
                .arg(place.socket())
                .arg("--mirror-dir")
                .arg(place.mirror_link());
            match upstream {
                Upstream::Token(token, _) => pass_token(&mut command, token)?,
                Upstream::Members(it) => {
                    pass_members(&mut command, &it.address.urls(), &it.tls, it.credentials.as_ref())?
                }
            }
        } else {
            command.env(STARTED_BY_CLIENT, "1");
        }
        if let Some(owner) = self.owner.map(Account::with_id) {
            command.uid(owner.uid).gid(owner.gid);
        }
        sys::start_in_new_session(&mut command);
        sys::terminate_with_parent(&mut command);
        self.process = Some(init::spawn(&mut command).map_err(failed(&binary))?);
        Ok(())
    }
}
