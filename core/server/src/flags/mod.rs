//! The command line of `cfgstored`: etcd's flag names, so that etcd's unit files and scripts run it, and
//! ours. A flag may also come from the environment (`ETCD_NAME` for `--name`), or all of them from a file.

mod discovery;
mod etcd_only;
mod logs;
mod notifications;
mod peers;
mod sources;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use cfgstore_client::host;
use clap::Parser;
pub use logs::Logging;

use crate::agent::AgentConfig;
use crate::config::duration;
use crate::config::{Config, ListenAddress, MirrorUse};
use crate::hooks::Hook;
use crate::host::data_dir;
use crate::service::ETCD_API_VERSION;
use crate::start_error::StartError;
use crate::tasks::compactor::AutoCompaction;

/// What `--version` prints after the program's name. Scripts look for etcd's line.
static VERSION: LazyLock<String> =
    LazyLock::new(|| format!("{}\netcd Version: {ETCD_API_VERSION}", env!("CARGO_PKG_VERSION")));

/// Keeps the configuration of this host, or of a cluster, and serves it.
///
/// Without flags it serves this host alone: one data folder, one unix socket, one shared-memory mirror. With
/// --endpoints it is no member, but this host's agent for the members named.
#[derive(Debug, Parser)]
#[command(name = "cfgstored", version = VERSION.as_str(), max_term_width = 100)]
pub struct Flags {
    /// Read all flags from this file, in the form of etcd's configuration file; others then count for nothing
    #[arg(long, value_name = "FILE")]
    config_file: Option<String>,
    /// Flags of etcd that were given and change nothing here.
    #[arg(skip)]
    without_effect: Vec<String>,
    /// Folder of all files [default: $CFGSTORE_DATA_DIR, or a folder of the user's]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Be this host's agent for these members, of cfgstore or of etcd: http://host:port, separated by commas
    /// [default data folder then: agents/ and a hash of the members, below the other default]
    #[arg(long, value_name = "URLS")]
    endpoints: Option<String>,
    /// Name of this member
    #[arg(long, default_value = "default")]
    name: String,
    /// Addresses to serve on besides the socket: http://host:port or unix:///path, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    listen_client_urls: Vec<String>,
    /// Addresses that clients are told [default: those listened on]
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    advertise_client_urls: Vec<String>,
    /// Addresses that serve metrics and health besides, and nothing else
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    listen_metrics_urls: Vec<String>,
    /// Addresses for HTTP alone; those of --listen-client-urls then serve gRPC alone
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    listen_client_http_urls: Vec<String>,
    /// Origins whose web pages may read answers over HTTP
    #[arg(long, value_delimiter = ',', default_value = "*", value_name = "ORIGINS")]
    cors: Vec<String>,
    /// Host names that requests over HTTP may be sent to
    #[arg(long, value_delimiter = ',', default_value = "*", value_name = "HOSTS")]
    host_whitelist: Vec<String>,
    /// Detail of the metrics: basic, or extensive (how long calls take, by method)
    #[arg(long, default_value = "basic", value_name = "DETAIL")]
    metrics: String,
    /// The host's unix socket [default: cfgstore.sock in the data folder]
    #[arg(long, value_name = "PATH")]
    socket: Option<PathBuf>,
    /// Folder of the shared-memory mirror [default: one of its own under /dev/shm]
    #[arg(long, value_name = "DIR")]
    mirror_dir: Option<PathBuf>,
    /// As an agent, serve this copy of the members' store until one of them answers for the first time: a file that
    /// `cfgctl mirror save` made, perhaps on another machine [default: $CFGSTORE_SEED]
    #[arg(long, value_name = "FILE")]
    seed: Option<PathBuf>,

    /// Largest request, in bytes
    #[arg(long, default_value_t = 3 << 19, value_name = "BYTES")]
    max_request_bytes: usize,
    /// Most operations in a transaction
    #[arg(long, default_value_t = 128, value_name = "COUNT")]
    max_txn_ops: usize,
    /// Calls and streams open at once on one connection
    #[arg(long, default_value_t = 16_384, value_name = "COUNT")]
    max_concurrent_streams: u32,
    /// Bytes of data above which puts are refused; 0 is the default of 2 GiB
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
    /// Log entries between checkpoints
    #[arg(long, default_value_t = 20_000, value_name = "COUNT")]
    snapshot_count: u64,
    /// What --auto-compaction-retention counts: periodic (time) or revision
    #[arg(long, default_value = "periodic", value_name = "MODE")]
    auto_compaction_mode: String,
    /// History to keep, as in 24h, or as a number of revisions; 0 keeps all [default: 0; for this host alone, with neither
    /// client URLs nor a cluster, the newest 10000 revisions, and at most half of the quota and a sixteenth of the disk]
    #[arg(long, value_name = "RETENTION")]
    auto_compaction_retention: Option<String>,
    /// How often quiet watches are told the revision they have reached
    #[arg(long, default_value = "10m", value_name = "TIME")]
    watch_progress_notify_interval: String,

    /// How often a silent client on TCP is asked whether it is there
    #[arg(long, default_value = "30s", value_name = "TIME")]
    grpc_keepalive_interval: String,
    /// How long it may take to answer
    #[arg(long, default_value = "20s", value_name = "TIME")]
    grpc_keepalive_timeout: String,

    #[command(flatten)]
    notifications: notifications::NotificationFlags,

    #[command(flatten)]
    logs: logs::Logs,

    /// Addresses to listen on for other members, http://ip:port or unix://path, separated by commas [default: none, or
    /// http://localhost:2380 once a cluster is asked for]
    #[arg(long, value_delimiter = ',', value_name = "URLS", help_heading = "Cluster")]
    listen_peer_urls: Vec<String>,
    /// Addresses that other members reach this one at [default: those of this member in --initial-cluster, or
    /// those listened on]
    #[arg(long, value_delimiter = ',', value_name = "URLS", help_heading = "Cluster")]
    initial_advertise_peer_urls: Vec<String>,
    /// The first members of the cluster, as in a=http://10.0.0.1:2380,b=http://10.0.0.2:2380
    #[arg(long, value_name = "NAME=URL,…", help_heading = "Cluster")]
    initial_cluster: Option<String>,
    /// new: the cluster is made now, by the members of --initial-cluster; existing: this member was added to it
    #[arg(long, default_value = "new", value_name = "STATE", help_heading = "Cluster")]
    initial_cluster_state: String,
    /// Tells clusters apart that were made with the same addresses
    #[arg(
        long,
        default_value = "etcd-cluster",
        value_name = "TOKEN",
        help_heading = "Cluster"
    )]
    initial_cluster_token: String,
    #[command(flatten)]
    discovery: discovery::DiscoveryFlags,
    /// Make this member, which has data, the only one of its cluster: for when the majority is lost for good. Add new members afterwards,
    /// and start this one without the flag
    #[arg(
        long,
        default_value_t = false,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        action = clap::ArgAction::Set,
        value_name = "BOOL",
        help_heading = "Cluster"
    )]
    force_new_cluster: bool,
    /// Refuse changes of the membership that would put the majority at risk
    #[arg(
        long,
        default_value_t = true,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        action = clap::ArgAction::Set,
        value_name = "BOOL",
        help_heading = "Cluster"
    )]
    strict_reconfig_check: bool,
    /// Most learners at once
    #[arg(long, default_value_t = 1, value_name = "COUNT", help_heading = "Cluster")]
    max_learners: usize,
}

/// Where etcd serves its clients when not told; a member of a cluster that nobody could ask anything is of no use.
const DEFAULT_CLIENT_URL: &str = "http://127.0.0.1:2379";

impl Flags {
    /// What is logged, or what is wrong with a flag.
    pub fn logging(&self) -> Result<Logging, StartError> {
        self.logs.read()
    }

    /// Flags of etcd that were given and have no effect here.
    pub fn without_effect(&self) -> &[String] {
        &self.without_effect
    }

    /// The commands to run when keys change, or what is wrong with a flag.
    pub fn hooks(&self) -> Result<Vec<Hook>, StartError> {
        self.notifications.hooks()
    }

    /// The settings of an agent, if the flags ask for one, or what is wrong with a flag.
    pub fn agent_config(&self) -> Result<Option<AgentConfig>, StartError> {
        let Some(endpoints) = &self.endpoints else {
            return Ok(None);
        };
        let members = AgentConfig::parse_members(endpoints)?;
        let of_members = [
            ("--listen-client-urls", &self.listen_client_urls),
            ("--advertise-client-urls", &self.advertise_client_urls),
            ("--listen-client-http-urls", &self.listen_client_http_urls),
            ("--listen-metrics-urls", &self.listen_metrics_urls),
            ("--listen-peer-urls", &self.listen_peer_urls),
        ];
        if let Some((setting, _)) = of_members
            .into_iter()
            .find(|(_, urls)| urls.iter().any(|url| !url.is_empty()))
            .or(self
                .initial_cluster
                .is_some()
                .then_some(("--initial-cluster", &self.listen_peer_urls)))
        {
            return Err(StartError::Config {
                setting,
                reason: "is for members, and --endpoints asks for an agent, which serves its host's socket only: leave one \
                         of them out"
                    .to_owned(),
            });
        }
        let data_dir = match &self.data_dir {
            Some(data_dir) => data_dir.clone(),
            None => host::agent_folder(&host::default_data_dir(), &members),
        };
        let mut config = AgentConfig::new(data_dir, members);
        config.socket = self.socket.clone();
        config.mirror_dir = self.mirror_dir.clone();
        let given = || std::env::var_os("CFGSTORE_SEED").filter(|path| !path.is_empty());
        config.seed = self.seed.clone().or_else(|| given().map(PathBuf::from));
        Ok(Some(config))
    }

    /// The settings of a member, or what is wrong with a flag.
    pub fn into_config(self) -> Result<Config, StartError> {
        let cluster = peers::Cluster::read(&self)?;
        let refuse = |setting| move |reason| StartError::Config { setting, reason };
        if self.seed.is_some() {
            return Err(refuse("--seed")(
                "is for an agent, which --endpoints asks for: a member has data of its own".to_owned(),
            ));
        }
        let default_dir = self.data_dir.is_none();
        let mut config = Config::new(self.data_dir.unwrap_or_else(host::default_data_dir));
        config.name = self.name;
        let addresses = |setting, urls: &[String]| -> Result<Vec<ListenAddress>, StartError> {
            ListenAddress::parse_all(urls.iter().filter(|url| !url.is_empty())).map_err(refuse(setting))
        };
        config.listen = addresses("--listen-client-urls", &self.listen_client_urls)?;
        config.listen_metrics = addresses("--listen-metrics-urls", &self.listen_metrics_urls)?;
        config.listen_http = addresses("--listen-client-http-urls", &self.listen_client_http_urls)?;
        config.cors = self.cors;
        config.host_whitelist = self.host_whitelist;
        config.extensive_metrics = match self.metrics.as_str() {
            "basic" => false,
            "extensive" => true,
            other => {
                let reason = format!("is {other:?}; use basic or extensive");
                return Err(refuse("--metrics")(reason));
            }
        };
        // Whoever serves etcd's clients gets what etcd does by default.
        let is_etcd = cluster.is_some() || !config.listen.is_empty();
        if is_etcd && default_dir {
            // Where an etcd that was started with the same flags has its data.
            data_dir::check_content(Path::new(&format!("{}.etcd", config.name)))?;
        }
        if let Some(cluster) = cluster {
            if config.listen.is_empty() {
                config.listen =
                    ListenAddress::parse(DEFAULT_CLIENT_URL).map_err(refuse("--listen-client-urls"))?;
            }
            (config.listen_peers, config.listen_peer_sockets) = cluster.listen;
            config.peer_urls = cluster.advertise;
            config.bootstrap = cluster.bootstrap;
            config.mirror_use = MirrorUse::OnDemand;
        }
        config.force_new_cluster = self.force_new_cluster;
        config.strict_reconfig_check = self.strict_reconfig_check;
        config.max_learners = self.max_learners;
        config.advertise_client_urls = self.advertise_client_urls;
        config.advertise_client_urls.retain(|url| !url.is_empty());
        config.socket = self.socket;
        config.mirror_dir = self.mirror_dir;
        config.max_request_bytes = self.max_request_bytes;
        config.max_txn_ops = self.max_txn_ops;
        config.max_concurrent_streams = self.max_concurrent_streams;
        config.quota_backend_bytes = match self.quota_backend_bytes {
            0 => config.quota_backend_bytes,
            // etcd's way to say "no quota".
            negative if negative < 0 => u64::MAX,
            bytes => bytes as u64,
        };
        config.heartbeat_interval_ms = self.heartbeat_interval;
        config.election_timeout_ms = self.election_timeout;
        config.snapshot_count = self.snapshot_count;
        let retention = self.auto_compaction_retention.as_deref();
        let asked = AutoCompaction::parse(&self.auto_compaction_mode, retention.unwrap_or("0"))
            .map_err(refuse("--auto-compaction-retention"))?;
        if retention.is_some() || is_etcd {
            config.auto_compaction = asked;
        }
        config.watch_progress_notify_interval = duration::parse(&self.watch_progress_notify_interval)
            .map_err(refuse("--watch-progress-notify-interval"))?;
        config.grpc_keepalive_interval =
            duration::parse(&self.grpc_keepalive_interval).map_err(refuse("--grpc-keepalive-interval"))?;
        config.grpc_keepalive_timeout =
            duration::parse(&self.grpc_keepalive_timeout).map_err(refuse("--grpc-keepalive-timeout"))?;
        self.notifications.set(&mut config)?;
        config.validate()?;
        Ok(config)
    }
}
