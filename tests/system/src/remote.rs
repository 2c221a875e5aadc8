//! A host whose PHP uses a remote member. One `cfgstored` on a TCP port represents the cluster, and the first
//! use starts the host's agent.

use crate::free_port;
use crate::host::{Host, client_of, etcdctl_command};
use crate::process::Process;
use cfgstore_client::Address;
use cfgstore_client::blocking::Client;
use cfgstore_client::host::agent_dir;
use std::path::PathBuf;

/// A member and a host that uses it.
#[derive(Debug)]
pub struct Remote {
    /// The host. [`Host::servers`] lists only agents, because the member has a separate data directory.
    pub host: Host,
    member: Option<Process>,
    port: u16,
}

impl Remote {
    /// Creates a host and starts the member.
    ///
    /// # Panics
    /// Panics if the member does not start.
    pub fn start() -> Remote {
        let mut remote = Remote {
            host: Host::new(),
            member: None,
            port: free_port(),
        };
        remote.start_member();
        remote
    }

    /// Starts the member, for the first time or again.
    ///
    /// # Panics
    /// Panics if it does not start.
    pub fn start_member(&mut self) {
        let mut command = std::process::Command::new(self.host.path("cfgstored"));
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.host.path("member.err"));
        command
            .arg("--data-dir")
            .arg(self.member_dir())
            .args(["--listen-client-urls", &self.url()])
            // Bounds the history, as an embedded store does by default.
            .args([
                "--auto-compaction-mode=revision",
                "--auto-compaction-retention=10000",
            ])
            .stderr(log.expect("log file"));
        self.member = Some(self.host.start_cfgstored(&mut command));
    }

    /// Kills the member and waits for it to exit.
    pub fn kill_member(&mut self) {
        if let Some(member) = self.member.take() {
            member.kill();
        }
    }

    /// Returns the member's process.
    ///
    /// # Panics
    /// Panics if it does not run.
    pub fn member(&self) -> &Process {
        self.member.as_ref().expect("the member runs")
    }

    /// Returns the member's data directory.
    pub fn member_dir(&self) -> PathBuf {
        self.host.path("member")
    }

    /// Returns the member's address.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Returns every key that the member holds, cfgstore's own included.
    ///
    /// # Panics
    /// Panics if it does not respond.
    pub fn member_keys(&self) -> Vec<String> {
        let mut command = etcdctl_command(&self.url());
        command.args(["get", "", "--from-key", "--keys-only"]);
        let printed = crate::host::succeed(&mut command);
        let lines = printed.lines().filter(|line| !line.is_empty());
        lines.map(str::to_owned).collect()
    }

    /// Returns the PHP setting that names the member.
    pub fn setting(&self) -> String {
        format!("cfgstore.endpoints={}", self.url())
    }

    /// Returns the directory of the host's agent for the member.
    pub fn agent_dir(&self) -> PathBuf {
        let Ok(Address::Members(members)) = Address::parse(&self.url()) else {
            panic!("{} is an address of a member", self.url());
        };
        agent_dir(&self.host.data_dir(), &members)
    }

    /// Returns the command line of PHP, with the member.
    pub fn php(&self) -> std::process::Command {
        let mut php = self.host.php();
        php.arg("-d").arg(self.setting());
        php
    }

    /// Returns a client of the host's agent. It does not start the agent.
    ///
    /// # Panics
    /// Panics if it cannot be created.
    pub fn agent_client(&self) -> Client {
        client_of(&format!("unix://{}/cfgstore.sock", self.agent_dir().display()))
    }

    /// Returns a client of the member itself.
    ///
    /// # Panics
    /// Panics if it cannot be created.
    pub fn client(&self) -> Client {
        client_of(&self.url())
    }
}
