//! The command line of `cfgstored`. It accepts etcd's flags, so that existing unit files and scripts work.
//!
//! Flags can also come from the environment (`ETCD_NAME` for `--name`) or from a file; see [`sources`]. The
//! other submodules each handle one group of flags.

mod agent;
mod auth;
mod backups;
mod discovery;
mod etcd_only;
mod image;
mod limits;
mod logs;
mod metrics;
mod notifications;
mod oidc;
mod otlp;
mod peers;
mod services;
mod sources;
#[cfg(test)]
mod tests;
mod tls;
mod values;
mod wording;
mod zookeeper;

use std::path::{Path, PathBuf};

pub(crate) use backups::BackupFlags;
use cfgstore_client::{Address, Options, TlsOptions, host};
use cfgstore_common::duration;
use cfgstore_host::agent::AgentConfig;
use cfgstore_host::listeners::Listener;
use cfgstore_server::{AutoCompaction, Config, MirrorUse, TokenKind};
use cfgstore_server_base::config::{HostConfig, ListenAddress};
use cfgstore_server_base::start_error::StartError;
use clap::Parser;
pub use logs::Logging;
use values::{Switch, listed};

use crate::hooks::Hook;
use crate::listeners::console::{self, ConsoleListener};
use crate::listeners::consul;
use crate::listeners::zookeeper::ZooKeeperListener;

/// Stores and serves configuration for this host or for a cluster.
///
/// Without options, cfgstored serves only this host, with one data directory, one unix socket and one
/// shared-memory mirror. With --endpoints, it runs as this host's agent for the given members.
#[derive(Debug, Parser)]
#[command(name = "cfgstored", version, max_term_width = 100)]
pub struct Flags {
    /// Read all options from this file (in etcd's configuration file format) and ignore other options
    #[arg(long, value_name = "FILE")]
    config_file: Option<String>,
    /// The etcd flags that were given but have no effect.
    #[arg(skip)]
    without_effect: Vec<String>,
    /// The flags of the command line that a configuration file has overridden.
    #[arg(skip)]
    pub overridden: Vec<String>,
    /// Which variable has no effect, and what to do about that.
    #[arg(skip)]
    pub ignored_variables: Option<(String, String)>,
    /// The file from which a server that a client has started took flags.
    #[arg(skip)]
    pub autostart_file: Option<PathBuf>,
    /// Data directory [default: $CFGSTORE_DATA_DIR, else /var/lib/cfgstore if it exists or for root, else per user]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Run as this host's agent for these cfgstore or etcd members (comma-separated http://host:port). The
    /// data directory then defaults to agents/HASH below the usual default
    #[arg(long, value_name = "URLS")]
    endpoints: Option<String>,
    /// Name of this member
    #[arg(long, default_value = "default")]
    name: String,
    /// Require TLS and authentication
    ///
    /// The server refuses to start if a non-loopback address lacks TLS, or if members are not verified. Until `cfgctl
    /// auth init` has enabled authentication, it is locked: it serves only the socket, health checks and metrics.
    #[arg(long, switch = false)]
    secure: bool,
    /// Serve other machines without a login or a certificate, as etcd does
    ///
    /// Without this option, a port beyond loopback that requires no client certificate is locked while authentication
    /// is off, and the server does not start with such a peer port. With it, everybody who reaches that peer port can
    /// read and change all data. At the other ports, environments and access rules still hold. --secure overrules the
    /// option. Its variable also counts beside --config-file.
    #[arg(long, switch = false)]
    allow_anonymous: bool,
    /// Addresses to serve in addition to the socket (comma-separated http[s]://host:port or unix[s]:///path)
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    listen_client_urls: Vec<String>,
    /// Addresses to advertise to clients [default: the listen addresses]
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    advertise_client_urls: Vec<String>,
    /// Additional addresses that serve only metrics and health checks
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    listen_metrics_urls: Vec<String>,
    /// Addresses that serve only HTTP; --listen-client-urls then serves only HTTP/2
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    listen_client_http_urls: Vec<String>,
    /// Addresses that serve the web console while authentication is enabled: https://host:port, or http:// on
    /// loopback. Users log in with a password, and need no client certificate
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    listen_console_urls: Vec<String>,
    /// Origins whose web pages may send requests, or * for all. Other pages get status 403 and no CORS headers.
    /// Following a link and programs such as curl are not affected [default: none]
    #[arg(long, value_delimiter = ',', value_name = "ORIGINS")]
    cors: Vec<String>,
    /// Host names accepted in HTTP requests without TLS, or * for all. Others get status 421, which prevents DNS
    /// rebinding. gRPC is exempt. Without the option, a loopback address accepts IP addresses, names without a dot,
    /// subdomains of localhost and the hosts of --advertise-client-urls [default: all, but no other domain names on a
    /// loopback address]
    #[arg(long, value_delimiter = ',', value_name = "HOSTS")]
    host_whitelist: Vec<String>,
    /// The host's unix socket [default: cfgstore.sock in the data directory]
    #[arg(long, value_name = "PATH")]
    socket: Option<PathBuf>,
    /// Directory of the mirror, this host's shared-memory copy of the store. If it has mode 0750 at startup, the
    /// server's group gets access. The mirrors for --local-access are created next to it [default: a private directory
    /// under /dev/shm]
    #[arg(long, value_name = "DIR")]
    pub(crate) mirror_dir: Option<PathBuf>,
    /// File from `cfgctl mirror save` that an agent serves until it first reaches a member. It may come from
    /// another machine [default: $CFGSTORE_SEED]
    #[arg(long, value_name = "FILE")]
    seed: Option<PathBuf>,
    /// Grant roles to local processes: user:NAME=ROLES, group:NAME=ROLES or pool:NAME@USER=ROLES. Repeat the option for
    /// more rules. Other users are then refused, except root and the user of cfgstored
    ///
    /// Users and groups are names or numeric ids, and roles are comma-separated. The file local-access in the
    /// data directory adds one rule per line, and # starts a comment line. To remove the last rule, leave that
    /// file empty.
    ///
    /// A process gets the first rule that matches, in this order: its pool, its user, its primary group, and its
    /// supplementary group with the lowest id. A pool is taken from the process title, so cfgstored must see the worker
    /// in /proc. On a member, the history names the author as unix:NAME.
    #[arg(long, value_name = "RULE")]
    local_access: Vec<String>,
    /// Label this host, so that a canary release can target it with the step label:NAME=VALUE. Repeat the option, or use
    /// commas, for up to 32 labels
    #[arg(long, value_delimiter = ',', value_name = "NAME=VALUE")]
    label: Vec<String>,
    #[command(flatten)]
    agent: agent::AgentFlags,

    /// Maximum size of a request, in bytes
    #[arg(long, default_value_t = 3 << 19, value_name = "BYTES")]
    max_request_bytes: usize,
    /// Maximum number of operations in a transaction
    #[arg(long, default_value_t = 128, value_name = "COUNT")]
    max_txn_ops: usize,
    /// Maximum number of concurrent calls and streams per connection; further ones wait
    #[arg(long, default_value_t = 16_384, value_name = "COUNT")]
    max_concurrent_streams: u32,
    #[command(flatten)]
    limits: limits::LimitFlags,
    /// Storage quota in bytes, above which puts are rejected; 0 selects the default of 2 GiB
    #[arg(
        long,
        default_value_t = 0,
        value_name = "BYTES",
        allow_negative_numbers = true
    )]
    quota_backend_bytes: i64,
    /// Interval of heartbeats, in milliseconds
    #[arg(long, default_value_t = 200, value_name = "MS")]
    heartbeat_interval: u64,
    /// Time without a heartbeat before an election, in milliseconds
    #[arg(long, default_value_t = 1_000, value_name = "MS")]
    election_timeout: u64,
    /// Log entries between checkpoints, per MiB of state
    #[arg(long, default_value_t = 20_000, value_name = "COUNT")]
    snapshot_count: u64,
    /// Unit of --auto-compaction-retention: periodic (time) or revision
    #[arg(long, default_value = "periodic", value_name = "MODE")]
    auto_compaction_mode: String,
    /// History to keep: a duration such as 24h, or a number of revisions; 0 keeps everything [default: 0;
    /// with ZooKeeper's clients, or without client URLs and a cluster, the latest 10000 revisions, limited to
    /// half of the quota and a sixteenth of the disk; without client URLs and a cluster, also to about the size of
    /// the live data, or 64 MiB if that is more]
    #[arg(long, value_name = "RETENTION")]
    auto_compaction_retention: Option<String>,
    /// Interval of progress notifications for idle watches
    #[arg(long, default_value = "10m", value_name = "TIME")]
    watch_progress_notify_interval: String,

    /// Interval at which idle TCP clients are pinged
    #[arg(long, default_value = "30s", value_name = "TIME")]
    grpc_keepalive_interval: String,
    /// Timeout for a client to acknowledge a ping
    #[arg(long, default_value = "20s", value_name = "TIME")]
    grpc_keepalive_timeout: String,

    #[command(flatten)]
    notifications: notifications::NotificationFlags,

    #[command(flatten)]
    auth: auth::AuthFlags,

    #[command(flatten)]
    logs: logs::Logs,

    #[command(flatten)]
    metrics: metrics::MetricsFlags,

    #[command(flatten)]
    otlp: otlp::OtlpFlags,

    /// Addresses to listen on for other members (comma-separated http[s]://ip:port or unix://path) [default:
    /// http://localhost:2380 if a cluster is configured]
    #[arg(long, value_delimiter = ',', value_name = "URLS", help_heading = "Cluster")]
    listen_peer_urls: Vec<String>,
    /// Addresses to advertise to other members [default: this member's entry in --initial-cluster, or the
    /// listen addresses]
    #[arg(long, value_delimiter = ',', value_name = "URLS", help_heading = "Cluster")]
    initial_advertise_peer_urls: Vec<String>,
    /// Initial members of the cluster, such as a=http://10.0.0.1:2380,b=http://10.0.0.2:2380
    #[arg(long, value_name = "NAME=URL,…", help_heading = "Cluster")]
    initial_cluster: Option<String>,
    /// new: create a cluster from --initial-cluster; existing: join a cluster to which this member was added
    #[arg(long, default_value = "new", value_name = "STATE", help_heading = "Cluster")]
    initial_cluster_state: String,
    /// Token that distinguishes clusters created with the same addresses
    #[arg(
        long,
        default_value = "etcd-cluster",
        value_name = "TOKEN",
        help_heading = "Cluster"
    )]
    initial_cluster_token: String,
    #[command(flatten)]
    discovery: discovery::DiscoveryFlags,
    /// Turn this existing member into a single-member cluster, to recover from the permanent loss of quorum.
    /// Afterwards, add new members and remove the option
    #[arg(long, switch = false, help_heading = "Cluster")]
    force_new_cluster: bool,
    /// Fail /readyz and take no writes unless this server is a member of a cluster. A new store serves no reads either,
    /// until it has created, joined or restored one. Set it where a member can restart with an empty volume
    #[arg(long, switch = false, help_heading = "Cluster")]
    require_membership: bool,
    /// Reject membership changes that could cause a loss of quorum
    #[arg(long, switch = true, help_heading = "Cluster")]
    strict_reconfig_check: bool,
    /// Maximum number of learners
    #[arg(long, default_value_t = 1, value_name = "COUNT", help_heading = "Cluster")]
    max_learners: usize,

    #[command(flatten)]
    tls: tls::TlsFlags,

    #[command(flatten)]
    zookeeper: zookeeper::ZooKeeperFlags,

    #[command(flatten)]
    services: services::ServiceFlags,

    #[command(flatten)]
    pub(crate) oidc: oidc::OidcFlags,

    #[command(flatten)]
    pub(crate) backups: BackupFlags,
}

/// etcd's default client address. It ensures that clients can reach a cluster member.
const DEFAULT_CLIENT_URL: &str = "http://127.0.0.1:2379";

/// An agent's usual limit would leave no connection beside the blocking queries.
const CONNECTIONS_WITH_CONSUL: usize = 16_384;

impl Flags {
    /// The advice with which the refusal of a flag of a cluster that is set up by hand ends.
    pub(crate) const MANUAL_FLAG_HINT: &str = "to use join tokens, start cfgstored without it";

    /// Returns the logging settings. Fails if a flag is invalid.
    pub fn logging(&self) -> Result<Logging, StartError> {
        self.logs.read()
    }

    /// Returns the etcd flags that were given but have no effect.
    pub fn without_effect(&self) -> &[String] {
        &self.without_effect
    }

    /// Returns the commands to run when keys change. Fails if a flag is invalid.
    pub fn hooks(&self) -> Result<Vec<Hook>, StartError> {
        self.notifications.hooks()
    }

    /// Returns the listeners that the process has besides the built-in ones. Fails if a flag is invalid.
    pub fn listeners(&self) -> Result<Vec<Box<dyn Listener>>, StartError> {
        let mut listeners = self.services.listeners()?;
        let urls = addresses(console::FLAG, &self.listen_console_urls)?;
        let identity = self.tls.for_console(&urls)?;
        let sso = if urls.is_empty() {
            None
        } else {
            self.oidc.build_single_sign_on()?
        };
        if sso.is_some() && matches!(self.auth.to_settings()?.tokens, TokenKind::Disabled) {
            let reason = "is empty, but single sign-on needs tokens; use simple or jwt";
            return Err(StartError::config("--auth-token", reason));
        }
        if !urls.is_empty() {
            listeners.push(Box::new(ConsoleListener::new(urls, identity, sso)?));
        }
        listeners.push(Box::<ZooKeeperListener>::default());
        Ok(listeners)
    }

    /// Returns the data directory, unless `--endpoints` chooses another default.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.data_dir.clone().unwrap_or_else(host::default_data_dir)
    }

    /// Returns the folders in which the server creates files at its start.
    pub(crate) fn written_folders(&self) -> Vec<PathBuf> {
        let of_socket = self.socket.as_deref().and_then(Path::parent).map(Path::to_owned);
        Vec::from_iter(
            [Some(self.data_dir()), self.mirror_dir.clone(), of_socket]
                .into_iter()
                .flatten(),
        )
    }

    pub(crate) fn has_endpoints(&self) -> bool {
        self.endpoints.is_some()
    }

    pub(crate) fn consul_addresses(&self) -> Result<Vec<ListenAddress>, StartError> {
        addresses(consul::FLAG, &self.services.listen_consul_urls)
    }

    /// Fails for flags that set what joining decides.
    pub(crate) fn check_for_joining(&self) -> Result<(), StartError> {
        let (clients, peers) = (self.tls.for_clients()?, self.tls.for_peers()?);
        let conflicts = [
            ("--endpoints", self.has_endpoints()),
            (
                "--initial-cluster or --listen-peer-urls",
                peers::Cluster::read(self)?.is_some(),
            ),
            (
                "--listen-client-urls",
                !listed(&self.listen_client_urls).is_empty(),
            ),
            ("--cert-file or --trusted-ca-file", clients.is_set()),
            ("--peer-cert-file", peers.is_set()),
            // With such a list, a removal would no longer end open connections.
            ("--client-crl-file", clients.settings.crl_file.is_some()),
            ("--peer-crl-file", peers.settings.crl_file.is_some()),
        ];
        match conflicts.into_iter().find(|(_, is_set)| *is_set) {
            Some((flag, _)) => Err(StartError::config(
                flag,
                format!(
                    "is for a cluster that is set up by hand; {}",
                    Self::MANUAL_FLAG_HINT
                ),
            )),
            None => self.agent.check_unused(),
        }
    }

    /// Returns the flag of a listener that an application host cannot serve.
    pub(crate) fn listener_of_members(&self) -> Option<&'static str> {
        let zookeeper = ("--listen-zookeeper-urls", &self.zookeeper.listen_zookeeper_urls);
        let mut listeners = [(console::FLAG, &self.listen_console_urls), zookeeper].into_iter();
        listeners.find_map(|(flag, urls)| (!listed(urls).is_empty()).then_some(flag))
    }

    /// Returns the agent settings, or `None` without `--endpoints`. Fails if a flag is invalid.
    pub fn agent_config(&self) -> Result<Option<AgentConfig>, StartError> {
        let Some(endpoints) = &self.endpoints else {
            return Ok(None);
        };
        let tls = self.agent.tls();
        let (members, socket) = match Address::parse(endpoints) {
            Ok(socket @ Address::Unix(_)) if self.data_dir.is_some() => (Vec::new(), Some(socket)),
            _ => (AgentConfig::parse_members_with(endpoints, &tls)?, None),
        };
        let of_members = [
            ("--listen-client-urls", &self.listen_client_urls),
            ("--advertise-client-urls", &self.advertise_client_urls),
            ("--listen-client-http-urls", &self.listen_client_http_urls),
            (console::FLAG, &self.listen_console_urls),
            ("--listen-peer-urls", &self.listen_peer_urls),
            ("--listen-zookeeper-urls", &self.zookeeper.listen_zookeeper_urls),
        ];
        if let Some((setting, _)) = of_members
            .into_iter()
            .find(|(_, urls)| urls.iter().any(|url| !url.is_empty()))
            .or(self
                .initial_cluster
                .is_some()
                .then_some(("--initial-cluster", &self.listen_peer_urls)))
            .or(self.secure.then_some(("--secure", &self.listen_peer_urls)))
        {
            return Err(StartError::config(
                setting,
                "applies only to members, but --endpoints starts an agent, which serves only the host's socket: remove one \
                         of the two flags",
            ));
        }
        let data_dir = match &self.data_dir {
            Some(data_dir) => data_dir.clone(),
            None => {
                let of_clients = Options {
                    address: Address::Agent(members.clone()),
                    ..Options::default()
                };
                of_clients.host_paths().data_dir().to_owned()
            }
        };
        let mut config = AgentConfig::new(data_dir, members);
        config.upstream = socket.unwrap_or(config.upstream);
        self.complete_agent(config, tls).map(Some)
    }

    /// Applies the flags that do not choose an agent's members.
    pub(crate) fn complete_agent(
        &self,
        mut config: AgentConfig,
        tls: TlsOptions,
    ) -> Result<AgentConfig, StartError> {
        self.set_host(&mut config)?;
        let mut ports = self.consul_addresses()?;
        if !ports.is_empty() {
            config.max_connections = CONNECTIONS_WITH_CONSUL;
        }
        ports.extend(config.listen_metrics.clone());
        config.client_tls = self.tls.for_agent(&ports)?;
        config.tls = tls;
        config.credentials = self.agent.credentials()?;
        config.services = self.services.to_config(&config.options())?;
        config.give_up_after = self.agent.give_up_after;
        config.seed = self.seed();
        Ok(config)
    }

    pub(crate) fn seed(&self) -> Option<PathBuf> {
        let given = || std::env::var_os("CFGSTORE_SEED").filter(|path| !path.is_empty());
        self.seed.clone().or_else(|| given().map(PathBuf::from))
    }

    /// Returns the member settings. Fails if a flag is invalid.
    pub fn into_config(self) -> Result<Config, StartError> {
        let config = self.member_config()?;
        config.validate().map(|()| config)
    }

    /// Like [`Flags::into_config`], for a caller that adds to the settings before it validates them.
    pub(crate) fn member_config(&self) -> Result<Config, StartError> {
        let cluster = peers::Cluster::read(self)?;
        let refuse = |setting| move |reason| StartError::Config { setting, reason };
        if self.seed.is_some() {
            return Err(refuse("--seed")(
                "is for an agent and requires --endpoints; a member has its own data".to_owned(),
            ));
        }
        self.agent.check_unused()?;
        let default_dir = self.data_dir.is_none();
        let mut config = Config::new(self.data_dir());
        self.set_host(&mut config)?;
        config.name = self.name.clone();
        config.secure = self.secure;
        config.listen = addresses("--listen-client-urls", &self.listen_client_urls)?;
        config.listen_http = addresses("--listen-client-http-urls", &self.listen_client_http_urls)?;
        config.cors = listed(&self.cors);
        config.client_tls = self.tls.for_clients()?;
        config.peer_tls = self.tls.for_peers()?;
        self.limits.set(&mut config)?;
        // A server that is configured like etcd uses etcd's defaults.
        let is_etcd = cluster.is_some() || !config.listen.is_empty();
        if is_etcd && default_dir {
            // With the same flags, etcd would keep its data in this directory.
            cfgstore_server_base::data_dir::check_content(Path::new(&format!("{}.etcd", config.name)))?;
        }
        if let Some(cluster) = cluster {
            if config.listen.is_empty() {
                config.listen =
                    ListenAddress::parse(DEFAULT_CLIENT_URL).map_err(refuse("--listen-client-urls"))?;
            }
            config.listen_peers = cluster.listen.tcp;
            config.listen_peers_tls = cluster.listen.tls;
            config.listen_peer_sockets = cluster.listen.unix;
            config.peer_urls = cluster.advertise;
            config.bootstrap = cluster.bootstrap;
            config.mirror_use = MirrorUse::OnDemand;
        }
        config.force_new_cluster = self.force_new_cluster;
        // A wrapper script may have added the settings of the cluster.
        config.refuse_cluster = config.peer_urls.is_empty()
            && std::env::var_os(cfgstore_client::autostart::STARTED_BY_CLIENT).is_some();
        config.strict_reconfig_check = self.strict_reconfig_check;
        config.max_learners = self.max_learners;
        config.advertise_client_urls = self.advertise_client_urls.clone();
        config.advertise_client_urls.retain(|url| !url.is_empty());
        config.max_request_bytes = self.max_request_bytes;
        config.zookeeper = self.zookeeper.read(self.max_request_bytes)?;
        config.services = self.services.to_config(&Options::default())?;
        config.auth = self.auth.to_settings()?;
        config.max_txn_ops = self.max_txn_ops;
        config.max_concurrent_streams = self.max_concurrent_streams;
        config.quota_backend_bytes = match self.quota_backend_bytes {
            0 => config.quota_backend_bytes,
            // As in etcd, a negative value disables the quota.
            negative if negative < 0 => u64::MAX,
            bytes => bytes as u64,
        };
        config.heartbeat_interval_ms = self.heartbeat_interval;
        config.election_timeout_ms = self.election_timeout;
        config.snapshot_count = self.snapshot_count;
        let retention = self.auto_compaction_retention.as_deref();
        let asked = AutoCompaction::parse(&self.auto_compaction_mode, retention.unwrap_or("0"))
            .map_err(refuse("--auto-compaction-retention"))?;
        if retention.is_some() {
            config.auto_compaction = asked;
        } else if is_etcd {
            config.auto_compaction = AutoCompaction::BoundedWithZooKeeper;
        }
        config.watch_progress_notify_interval = duration::parse(&self.watch_progress_notify_interval)
            .map_err(refuse("--watch-progress-notify-interval"))?;
        config.grpc_keepalive_interval =
            duration::parse(&self.grpc_keepalive_interval).map_err(refuse("--grpc-keepalive-interval"))?;
        config.grpc_keepalive_timeout =
            duration::parse(&self.grpc_keepalive_timeout).map_err(refuse("--grpc-keepalive-timeout"))?;
        self.notifications.set(&mut config)?;
        Ok(config)
    }

    fn set_host(&self, config: &mut HostConfig) -> Result<(), StartError> {
        config.listen_metrics = addresses("--listen-metrics-urls", &self.listen_metrics_urls)?;
        config.allow_anonymous = self.allow_anonymous;
        config.host_whitelist = listed(&self.host_whitelist);
        config.metrics = self.metrics.read()?;
        config.otlp = self.otlp.read(&config.data_dir, &config.metrics.tags)?;
        config.local_access = self.local_access.clone();
        config.require_membership = self.require_membership;
        config.admits_all_users =
            std::env::var_os(cfgstore_client::container::STARTED_BY_ENTRYPOINT).is_some();
        config.labels = listed(&self.label);
        config.socket = self.socket.clone();
        config.mirror_dir = self.mirror_dir.clone();
        Ok(())
    }
}

fn addresses(setting: &'static str, urls: &[String]) -> Result<Vec<ListenAddress>, StartError> {
    ListenAddress::parse_all(urls.iter().filter(|url| !url.is_empty()))
        .map_err(|reason| StartError::Config { setting, reason })
}
