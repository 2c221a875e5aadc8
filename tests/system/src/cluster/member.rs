//! One member: its addresses, its directory, and its process while it runs.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::Kind;
use super::location::Location;
use crate::process::Process;

/// One member of a cluster of processes.
#[derive(Debug)]
pub struct Member {
    /// Declared first so that the process is killed before its namespace is removed.
    pub(super) process: Option<Process>,
    pub(super) name: String,
    pub(super) location: Location,
    pub(super) directory: PathBuf,
    /// False before the member has joined the cluster and after it was removed.
    pub(super) present: bool,
    /// Whether the process is paused by SIGSTOP.
    pub(super) paused: bool,
}

impl Member {
    /// Returns the value of `--name`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the client URL, `scheme://address:port`.
    pub fn client_url(&self) -> &str {
        &self.location.client_url
    }

    /// Returns the peer URL, `scheme://address:port`.
    pub fn peer_url(&self) -> &str {
        &self.location.peer_url
    }

    /// Returns `address:port` for ZooKeeper's clients.
    ///
    /// # Panics
    /// Panics if the member does not serve them.
    pub fn zookeeper_address(&self) -> &str {
        let address = self.location.zookeeper_address.as_deref();
        address.expect("a member of Cluster::with_zookeeper")
    }

    /// Returns the value of `--data-dir`.
    pub fn data_dir(&self) -> PathBuf {
        self.directory.join(format!("{}.data", self.name))
    }

    /// Returns the log output of all runs of this member.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// Returns the process id, or `None` while the member is down.
    pub fn pid(&self) -> Option<i32> {
        self.process.as_ref().map(Process::pid)
    }

    pub(super) fn log_path(&self) -> PathBuf {
        self.directory.join(format!("{}.log", self.name))
    }

    /// Builds the member's command, with standard error redirected to its log.
    pub(super) fn command(&self, kind: Kind, program: &Path, cluster: &ClusterFlags<'_>) -> Command {
        let mut command = self.location.command(program);
        let log = File::options().create(true).append(true).open(self.log_path());
        command.stderr(log.expect("log file"));
        for (name, _) in std::env::vars_os() {
            // Settings inherited from the developer's environment would affect the test.
            if name.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(name);
            }
        }
        if kind != Kind::Etcd && self.location.has_namespace() {
            command.env("ETCD_ALLOW_ANONYMOUS", "true");
        }
        let mut flag = |name: &str, value: &str| {
            command.arg(name).arg(value);
        };
        flag("--name", &self.name);
        flag("--data-dir", &self.data_dir().display().to_string());
        flag("--listen-client-urls", self.client_url());
        flag("--advertise-client-urls", self.client_url());
        flag("--listen-peer-urls", self.peer_url());
        flag("--initial-advertise-peer-urls", self.peer_url());
        flag("--initial-cluster", cluster.initial_cluster);
        flag("--initial-cluster-state", cluster.state);
        flag("--initial-cluster-token", cluster.token);
        if let Some(address) = &self.location.zookeeper_address {
            flag("--listen-zookeeper-urls", &format!("http://{address}"));
        }
        if kind == Kind::Etcd {
            flag("--logger", "zap");
        }
        command.args(cluster.flags);
        command
    }
}

/// Flags that all members of a cluster share.
pub(super) struct ClusterFlags<'a> {
    pub initial_cluster: &'a str,
    /// `new` or `existing`.
    pub state: &'a str,
    pub token: &'a str,
    pub flags: &'a [String],
}
