//! Combines the flags with the host's role into the settings of its server. That is either a *member*, which has a
//! store, or an *agent*, which has none and serves the host's programs from the members.
//!
//! A host that has joined a cluster with a token has a [`Node`] in its data directory, which is its own record of its
//! identity there. That decides its role, its addresses and its certificates. Without one, the flags alone decide.

use cfgstore_host::agent::{Agent, AgentConfig};
use cfgstore_host::listeners::Listener;
use cfgstore_join::{Address, IdentityFolder, Kind, MEMBER_HOST, Node};
use cfgstore_os::data_dir::{IDENTITY, LAST_COPY, LEFT, NETWORKED};
use cfgstore_replica::{Bootstrap, InitialMember};
use cfgstore_server::{Config, Server};
use cfgstore_server_base::config::ListenAddress;
use cfgstore_server_base::start_error::StartError;
use cfgstore_tls::AllowedNames;

use super::{Host, RunningServer};

/// The configuration of a server, with the listeners of its further protocols, such as DNS.
pub(super) enum Settings {
    Member(Box<Config>, Vec<Box<dyn Listener>>),
    Agent(Box<AgentConfig>, Vec<Box<dyn Listener>>),
}

/// Returns whether a client has started this server, because it found none.
pub(super) fn is_autostarted() -> bool {
    std::env::var_os(cfgstore_client::autostart::STARTED_BY_CLIENT).is_some()
}

/// Returns whether this server runs in a container, as a child of `cfgctl entrypoint`.
pub(super) fn is_started_by_entrypoint() -> bool {
    std::env::var_os(cfgstore_client::container::STARTED_BY_ENTRYPOINT).is_some()
}

impl Settings {
    pub async fn start(self) -> Result<RunningServer, StartError> {
        Ok(match self {
            Settings::Member(config, listeners) => {
                RunningServer::Member(Server::start_with(*config, listeners).await?.into())
            }
            Settings::Agent(config, listeners) => {
                RunningServer::Agent(Agent::start_with(*config, listeners).await?.into())
            }
        })
    }
}

impl Host {
    /// Returns the settings of an agent that has not joined yet, and meanwhile serves a *seed*: a file with a copy of
    /// the cluster's data.
    pub(super) fn seed_settings(&self) -> Result<Settings, StartError> {
        let mut config = AgentConfig::new(&self.data_dir, Vec::new());
        // An agent needs an upstream address, but can trust no member before it has the cluster's CA. So it gets the
        // path of a socket that never exists. Calls to that path fail with a message that the host has not joined yet.
        config.upstream = cfgstore_client::Address::Unix(cfgstore_client::container::NOT_JOINED.into());
        config.supervisor = Some(self.supervisor.clone());
        let no_tls = Default::default();
        let mut config = self.flags.complete_agent(config, no_tls)?;
        ignore_metrics_prefixes(&mut config);
        Ok(Settings::Agent(config.into(), self.flags.listeners()?))
    }

    /// Fails if a client has started this server in the data directory of a stopped agent that ran with `--endpoints`.
    ///
    /// The client does not know that flag, so the server would open an empty store. Programs would read their defaults
    /// there, lose their writes, and take locks that other hosts hold.
    pub(super) fn refuse_to_replace_agent(&self) -> Result<(), StartError> {
        // Four files tell which kind of server has used the directory:
        // - `NETWORKED` marks an agent, or a member with client URLs.
        // - `LAST_COPY` is an agent's saved copy of the data that it last served.
        // - `IDENTITY` has the ids of a store, so an agent lacks it.
        // - `LEFT` marks a host that has left its cluster on purpose, and so is meant to get a store of its own.
        let has_file = |name| self.data_dir.join(name).exists();
        let was_agent = has_file(NETWORKED) && has_file(LAST_COPY) && !has_file(IDENTITY) && !has_file(LEFT);

        // The check does not apply to a server that an administrator or a container's entrypoint has started.
        let client_replaces_agent = was_agent && is_autostarted() && !is_started_by_entrypoint();
        if !client_replaces_agent {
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

    /// Fails if the flags do not suit the role that a token gives. A join may wait long for its cluster, so mistakes
    /// that do not depend on the cluster are reported first. The settings are built only for their errors.
    pub(super) fn check_flags_before_join(&self, kind: Kind) -> Result<(), StartError> {
        self.flags.check_for_joining()?;
        if kind == Kind::Member {
            self.flags.member_config()?;
            self.flags.listeners().map(drop)
        } else {
            self.seed_settings().map(drop)
        }
    }

    /// Returns the settings for the role in `node`, or fails if the flags do not allow that role. Without a `node`, the
    /// flags choose the role. It changes nothing, so callers also use it to check a future role.
    pub(super) fn build_settings(&self, node: Option<&Node>) -> Result<Settings, StartError> {
        let flags = &self.flags;
        let supervisor = Some(self.supervisor.clone());
        if node.is_some() {
            flags.check_for_joining()?;
        }

        // A host that has joined is an agent unless it has a member's address. Any other host is one if it has
        // `--endpoints`. `None` means that the server is a member.
        let agent_config = match node {
            // A host that knows no member still answers `cfgctl join`, which gives it their addresses.
            Some(node) if node.address.is_none() && node.members.is_empty() => return self.seed_settings(),
            Some(node) if node.address.is_none() => {
                let members = AgentConfig::parse_members(&node.urls())?;
                let mut config = flags.complete_agent(
                    AgentConfig::new(&self.data_dir, members),
                    self.identity_folder().tls(),
                )?;
                config.node = Some(node.clone());
                ignore_metrics_prefixes(&mut config);
                Some(config)
            }
            _ => flags.agent_config()?,
        };
        let mut listeners = flags.listeners()?;
        if let Some(mut config) = agent_config {
            config.supervisor = supervisor;
            // An agent serves no console, but a member that was removed still has the flags for one.
            listeners.retain(|listener| listener.name() != "console");
            return Ok(Settings::Agent(config.into(), listeners));
        }

        let mut config = flags.member_config()?;
        config.supervisor = supervisor;
        config.backup_dir = crate::backups::configured_dir(&flags.backups);
        if let Some(node) = node
            && let Some(address) = &node.address
        {
            configure_joined_member(&mut config, node, address, &self.identity_folder());
            config.require_tls(&flags.consul_addresses()?)?;
        }
        config.validate()?;
        Ok(Settings::Member(config.into(), listeners))
    }
}

/// Drops `--metrics-prefixes`, which only a member supports and with which an agent refuses to start. A token chooses
/// this host's role, so the same flags must work for both roles.
fn ignore_metrics_prefixes(config: &mut AgentConfig) {
    config.metrics.prefixes.clear();
}

/// Sets the name, addresses and certificates of a member in a cluster with join tokens. In a cluster that is set up by
/// hand, flags provide these.
fn configure_joined_member(config: &mut Config, node: &Node, address: &Address, folder: &IdentityFolder) {
    config.name = node.name.clone();
    config.node = Some(node.clone());
    // Require TLS and verified members, and serve only the host's socket until authentication is on.
    config.secure = true;
    // A server that a client has started otherwise refuses a member's data directory, because it lacks the cluster's
    // settings. Here `node` supplies them.
    config.refuse_cluster = false;
    // The default of one learner (a member that does not vote yet) would let only one member join at a time.
    config.max_learners = usize::MAX;

    // `bind_addresses_on_restart` returns the two socket addresses on which to listen.
    let [client_port, peer_port] = address.bind_addresses_on_restart(&folder.0);
    config.listen = vec![ListenAddress::TcpTls(client_port)];
    config.advertise_client_urls = vec![format!("https://{}", address.endpoint())];
    config.listen_peers_tls = vec![peer_port];
    config.peer_urls = vec![address.peer_url()];

    // A client's certificate logs it in, as the user that the certificate names.
    let client_tls = &mut config.host.client_tls;
    client_tls.cert_auth = true;
    client_tls.settings.identity = Some(folder.identity());
    client_tls.settings.ca_file = Some(folder.client_authorities());

    // All hosts have certificates from the cluster's CA, but only those of members contain the name `MEMBER_HOST`. So a
    // peer is admitted by that name alone. `verify_client_address` is off, because behind NAT a peer's source address
    // differs from the address in its certificate.
    let peer_tls = &mut config.peer_tls.settings;
    peer_tls.identity = Some(folder.identity());
    peer_tls.ca_file = folder.tls().ca_file;
    peer_tls.allowed = AllowedNames::Hosts(vec![MEMBER_HOST.to_owned()]);
    peer_tls.verify_client_address = false;

    // Only the founder, which has just created or restored the cluster, may start a new one. Any other member without
    // data must contact the existing members, or it would start an empty store with the cluster's certificates.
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
