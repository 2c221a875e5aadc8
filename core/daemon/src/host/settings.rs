//! Combines the flags with the host's role into the settings of a member or an agent.
//!
//! A host that has joined a cluster with a token has a [`Node`] in its data directory. That decides its role, its
//! addresses and its certificates. Without one, the flags alone decide.

use cfgstore_join::{Address, IdentityFolder, Kind, MEMBER_HOST, Node};
use cfgstore_os::data_dir::{IDENTITY, LAST_COPY, LEFT, NETWORKED};
use cfgstore_replica::{Bootstrap, InitialMember};
use cfgstore_server::{Agent, AgentConfig, Config, ListenAddress, Listener, Server, StartError};
use cfgstore_tls::AllowedNames;

use super::{Host, Running};

/// The settings of a server, with the further protocols that it serves.
pub(super) enum Settings {
    Member(Box<Config>, Vec<Box<dyn Listener>>),
    Agent(Box<AgentConfig>, Vec<Box<dyn Listener>>),
}

/// Returns whether a client has started this server, because it found none.
pub(super) fn is_autostarted() -> bool {
    std::env::var_os(cfgstore_client::autostart::STARTED_BY_CLIENT).is_some()
}

/// Returns whether this server runs in a container, as a child of `cfgctl entrypoint`.
pub(super) fn has_entrypoint() -> bool {
    std::env::var_os(cfgstore_client::container::STARTED_BY_ENTRYPOINT).is_some()
}

impl Settings {
    pub async fn start(self) -> Result<Running, StartError> {
        Ok(match self {
            Settings::Member(config, listeners) => {
                Running::Member(Server::start_with(*config, listeners).await?.into())
            }
            Settings::Agent(config, listeners) => {
                Running::Agent(Agent::start_with(*config, listeners).await?.into())
            }
        })
    }
}

impl Host {
    /// Returns the settings of an agent that has not joined yet, and meanwhile serves a copy of the data from a file.
    pub(super) fn seed_settings(&self) -> Result<Settings, StartError> {
        let mut config = AgentConfig::new(&self.data_dir, Vec::new());
        config.upstream = cfgstore_client::Address::Unix(cfgstore_client::container::NOT_JOINED.into());
        config.supervisor = Some(self.supervisor.clone());
        let mut config = self.flags.complete_agent(config, Default::default())?;
        config.metrics.prefixes.clear();
        Ok(Settings::Agent(config.into(), self.flags.listeners()?))
    }

    /// A client that finds an agent stopped must not start an empty store in its place. Programs would read their
    /// defaults there, lose their writes, and take locks that other hosts hold.
    pub(super) fn refuse_to_replace_agent(&self) -> Result<(), StartError> {
        let has = |name| self.data_dir.join(name).exists();
        let was_agent = has(NETWORKED) && has(LAST_COPY) && !has(IDENTITY) && !has(LEFT);
        if !was_agent || !is_autostarted() || has_entrypoint() {
            return Ok(());
        }

        let reason = format!(
            "{} belongs to an agent that was started with --endpoints, and a client starts no empty store in its \
             place; start that agent again. If this host should have a store of its own, delete the file {NETWORKED} there",
            self.data_dir.display()
        );
        Err(StartError::Config {
            setting: "--data-dir",
            reason,
        })
    }

    /// A join may wait long for its cluster, so this finds the mistakes that do not depend on it.
    pub(super) fn check_flags_before_join(&self, kind: Kind) -> Result<(), StartError> {
        self.flags.check_for_joining()?;
        if kind == Kind::Member {
            self.flags.member_config()?;
            self.flags.listeners().map(drop)
        } else {
            self.seed_settings().map(drop)
        }
    }

    /// Returns the settings for a role, or fails if the flags do not allow it. It changes nothing.
    pub(super) fn settings(&self, node: Option<&Node>) -> Result<Settings, StartError> {
        let flags = &self.flags;
        let supervisor = Some(self.supervisor.clone());
        if node.is_some() {
            flags.check_for_joining()?;
        }

        // A host that has joined is an agent unless it has a member's address.
        let agent = match node {
            Some(node) if node.address.is_none() => {
                let members = AgentConfig::parse_members(&node.urls())?;
                let mut config =
                    flags.complete_agent(AgentConfig::new(&self.data_dir, members), self.folder().tls())?;
                config.node = Some(node.clone());
                config.metrics.prefixes.clear();
                Some(config)
            }
            _ => flags.agent_config()?,
        };
        let mut listeners = flags.listeners()?;
        if let Some(mut config) = agent {
            config.supervisor = supervisor;
            // An agent serves no console, but a member that was removed still has the flags for one.
            listeners.retain(|listener| listener.name() != "console");
            return Ok(Settings::Agent(config.into(), listeners));
        }

        let mut config = flags.member_config()?;
        config.supervisor = supervisor;
        if let Some(node) = node
            && let Some(address) = &node.address
        {
            make_member(&mut config, node, address, &self.folder());
            config.require_tls(&flags.consul_addresses()?)?;
        }
        config.validate()?;
        Ok(Settings::Member(config.into(), listeners))
    }
}

/// Sets what the flags would have to say for a member of a cluster with tokens.
fn make_member(config: &mut Config, node: &Node, address: &Address, folder: &IdentityFolder) {
    config.name = node.name.clone();
    config.node = Some(node.clone());
    config.secure = true;
    config.refuse_cluster = false;
    config.max_learners = usize::MAX;

    let [client_port, peer_port] = address.to_bind_again(&folder.0);
    config.listen = vec![ListenAddress::TcpTls(client_port)];
    config.advertise_client_urls = vec![format!("https://{}", address.endpoint())];
    config.listen_peers_tls = vec![peer_port];
    config.peer_urls = vec![address.peer_url()];

    let client_tls = &mut config.host.client_tls;
    client_tls.cert_auth = true;
    client_tls.settings.identity = Some(folder.identity());
    client_tls.settings.ca_file = Some(folder.client_authorities());

    let peer_tls = &mut config.peer_tls.settings;
    peer_tls.identity = Some(folder.identity());
    peer_tls.ca_file = folder.tls().ca_file;
    peer_tls.allowed = AllowedNames::Hosts(vec![MEMBER_HOST.to_owned()]);
    peer_tls.verify_client_address = false;
    // A member whose data is lost must not start an empty store with the cluster's certificates.
    if !node.is_founding {
        let member = |name: String, address: &Address| InitialMember {
            name,
            peer_urls: vec![address.peer_url()],
        };
        let others = node
            .members
            .iter()
            .filter(|other| *other != address)
            .map(|other| member(other.endpoint(), other));
        config.bootstrap = Bootstrap::Existing {
            members: others.chain([member(node.name.clone(), address)]).collect(),
        };
    }
}
