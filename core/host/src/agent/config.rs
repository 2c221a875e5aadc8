//! Settings of an agent.

use std::path::PathBuf;
use std::time::Duration;

use cfgstore_client::{Address, Client, ClusterPin, Credentials, MemberAddress, Options, TlsOptions};
use cfgstore_os::data_dir::{IDENTITY, WAL};
use cfgstore_server_base::config::{HostConfig, deref_to_host};
use cfgstore_server_base::start_error::StartError;

/// Settings of a host's agent for one cluster. Start with [`AgentConfig::new`] and override fields as needed.
#[derive(Clone, Debug)]
pub struct AgentConfig {
    /// What an agent has in common with a member. The data directory must not contain a member's data.
    pub host: HostConfig,
    /// The cfgstore or etcd members to follow and to forward calls to, or the socket of a server on this host.
    pub upstream: Address,
    /// Settings for `https://` members.
    pub tls: TlsOptions,
    /// The user as which the agent logs in.
    pub credentials: Option<Credentials>,
    /// A file from `cfgctl mirror save` that is served until a member first responds. The last copy in the
    /// data directory takes precedence, unless the seed is a newer copy of the same cluster.
    pub seed: Option<PathBuf>,
    /// Timeout of each attempt to connect to a member. Default 1 s.
    pub connect_timeout: Duration,
    /// How long startup waits for the first copy of the store before it serves calls without one. Default 2
    /// s.
    pub first_copy_timeout: Duration,
    /// Set if clients start the agent on demand. See [`Agent::gave_up`](super::Agent::gave_up).
    pub give_up_after: Option<Duration>,
}

deref_to_host!(AgentConfig);

impl AgentConfig {
    /// Returns the default settings for an agent with the given data directory.
    pub fn new(data_dir: impl Into<PathBuf>, members: Vec<MemberAddress>) -> AgentConfig {
        AgentConfig {
            host: HostConfig {
                max_connections: 10_000,
                ..HostConfig::new(data_dir)
            },
            upstream: Address::Members(members),
            tls: TlsOptions::default(),
            credentials: None,
            seed: None,
            connect_timeout: Duration::from_secs(1),
            first_copy_timeout: Duration::from_secs(2),
            give_up_after: None,
        }
    }

    /// Parses the value of `--endpoints`.
    pub fn parse_members(endpoints: &str) -> Result<Vec<MemberAddress>, StartError> {
        AgentConfig::parse_members_with(endpoints, &TlsOptions::default())
    }

    /// See [`Address::parse_with`].
    pub fn parse_members_with(endpoints: &str, tls: &TlsOptions) -> Result<Vec<MemberAddress>, StartError> {
        let refuse = |reason| StartError::config("--endpoints", reason);
        match Address::parse_with(endpoints, tls) {
            Ok(Address::Members(members)) => Ok(members),
            Ok(_) => Err(refuse(format!(
                "{endpoints:?} names no members: use http://host:port[,http://host:port…]"
            ))),
            Err(error) => Err(refuse(error.message)),
        }
    }

    /// Fails with the flag whose value cannot be used.
    pub fn validate(&self) -> Result<(), StartError> {
        if self.upstream.urls().is_empty() {
            return Err(StartError::config("--endpoints", "names no member"));
        }
        self.load_tls()?;
        if !self.metrics.prefixes.is_empty() {
            return Err(StartError::config(
                "--metrics-prefixes",
                "applies only to members: set it there",
            ));
        }
        self.host.validate()
    }

    /// Loads the files for connections to the members, if there are any.
    pub(super) fn load_tls(&self) -> Result<Option<cfgstore_tls::Connector>, StartError> {
        let loaded = (self.tls != TlsOptions::default()).then(|| cfgstore_tls::Connector::new(&self.tls));
        loaded.transpose().map_err(|error| {
            StartError::config(cfgstore_vocabulary::release_0_6::TLS_FILES, error.to_string())
        })
    }

    /// Rejects a member's data directory, whose socket and mirror would otherwise serve a different cluster
    /// than its data.
    pub(super) fn check_data_dir(&self) -> Result<(), StartError> {
        // A host that joined before 0.7.0 may still have an empty file `wal`.
        let has = |name: &&&str| {
            let found = self.data_dir.join(name).metadata();
            found.is_ok_and(|it| it.is_dir() || it.len() > 0)
        };
        match [IDENTITY, WAL].iter().find(has) {
            None => Ok(()),
            Some(name) => Err(StartError::config(
                "--data-dir",
                format!(
                    "{} holds a member's data ({name}): give the agent a directory of its own, or start without --endpoints",
                    self.data_dir.display()
                ),
            )),
        }
    }

    /// Creates a client that accepts only members of the pinned cluster. Does not connect yet.
    pub fn client(&self, cluster: &ClusterPin) -> Result<Client, StartError> {
        Client::pinned_to(self.options(), cluster.clone())
            .map_err(|error| StartError::config("--endpoints", error.message))
    }

    /// Returns the options for connecting to the members.
    pub fn options(&self) -> Options {
        Options {
            address: self.upstream.clone(),
            tls: self.tls.clone(),
            credentials: self.credentials.clone(),
            autostart: false,
            connect_timeout: self.connect_timeout,
            ..Options::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_read_and_anything_else_is_refused() {
        let members = AgentConfig::parse_members("http://a:1,http://b:2379").unwrap();
        assert_eq!(members.len(), 2);
        for text in ["", "unix:///x", "agent:http://a:1", "http://a:b"] {
            let error = AgentConfig::parse_members(text).unwrap_err().to_string();
            assert!(error.starts_with("--endpoints"), "{text}: {error}");
        }
    }

    #[test]
    fn a_members_directory_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let members = AgentConfig::parse_members("http://a:1").unwrap();
        let config = AgentConfig::new(temp.path(), members);
        config.check_data_dir().unwrap();
        std::fs::create_dir(temp.path().join("wal")).unwrap();
        let error = config.check_data_dir().unwrap_err().to_string();
        assert!(error.contains("a member's data (wal)"), "{error}");
    }
}
