//! Settings of a server, with their defaults and limits.
//!
//! The submodules parse individual settings and find the initial members of a cluster.
//! `cfgstored` builds a [`Config`] from the command line. By default, a server listens on no TCP
//! port.

mod address;
pub(crate) mod compaction;
pub(crate) mod discovery;
mod exposure;
mod labels;
mod services;
mod tls;
mod zookeeper;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use cfgstore_client::host::HostPaths;
use cfgstore_replica::{Bootstrap, MemberConfig};
use tokio::sync::Semaphore;

use crate::auth::AuthSettings;
use crate::metrics::MetricsConfig;
use crate::otlp::OtlpConfig;
use crate::start_error::{StartError, check_socket_path};
pub use address::ListenAddress;
pub(crate) use address::{host_of, without_port};
pub use compaction::{AutoCompaction, BOUNDED_REVISIONS};
pub(crate) use labels::MAX_LABELS;
pub use services::ServicesConfig;
pub use tls::TlsConfig;
pub use zookeeper::ZooKeeperConfig;

/// The etcd version whose API this server implements. Clients use it to detect features.
pub const ETCD_API_VERSION: &str = "3.6.0";
/// The corresponding cluster version, which all members support.
pub(crate) const ETCD_CLUSTER_VERSION: &str = "3.6";

/// Number of bytes by which a request may exceed `max_request_bytes` on the wire before it is rejected unread
/// (as in etcd).
pub(crate) const GRPC_OVERHEAD_BYTES: usize = 512 * 1024;

/// Default directory for the secrets of notification rules.
pub const DEFAULT_SECRETS_DIR: &str = "/etc/cfgstore/secrets";

/// Determines when a server starts to publish the host's mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorUse {
    /// The mirror is published from startup.
    Always,
    /// The mirror is published once a local process requests it over the host's socket, and permanently from
    /// then on. Most cluster members have no local readers, and the mirror costs CPU time per write and twice
    /// the size of the data in memory.
    OnDemand,
}

/// Settings of one server. Start with [`Config::new`] and override fields as needed.
///
/// Every limit bounds a resource that would otherwise grow with load or time.
#[derive(Clone, Debug)]
pub struct Config {
    /// The data directory. It is created with mode 0700 if missing. Only one process may use it at a time.
    pub data_dir: PathBuf,
    /// Human-readable name of the member.
    pub name: String,
    /// Addresses to serve on besides `socket`; none by default.
    pub listen: Vec<ListenAddress>,
    /// URLs that the member list gives to clients; those of `listen` when empty.
    pub advertise_client_urls: Vec<String>,
    /// The host's unix socket; `<data_dir>/cfgstore.sock` when `None`.
    pub socket: Option<PathBuf>,
    /// The mirror directory. If `None`, a private directory is created under `/dev/shm` and linked from
    /// `<data_dir>/mirror`.
    pub mirror_dir: Option<PathBuf>,
    /// The export of metrics and spans to an OpenTelemetry collector.
    pub otlp: OtlpConfig,
    /// When to start publishing the mirror. If `mirror_dir` is set, the mirror is always published.
    pub mirror_use: MirrorUse,
    /// Rules that give roles to local processes, in the syntax of `--local-access`.
    pub local_access: Vec<String>,
    /// The labels by which releases choose this host: at most 32, each `NAME=VALUE`.
    pub labels: Vec<String>,

    /// Additional addresses that serve only metrics and health checks. Empty by default.
    pub listen_metrics: Vec<ListenAddress>,
    /// Addresses that serve only HTTP. If set, the addresses in `listen` serve only gRPC. Empty by default.
    pub listen_http: Vec<ListenAddress>,
    /// Origins whose web pages may send requests; `*` allows all. Empty by default.
    pub cors: Vec<String>,
    /// Host names accepted in HTTP requests without TLS; `*` allows all. If it is empty, as by default, a
    /// loopback address refuses foreign domain names and other addresses accept every name.
    pub host_whitelist: Vec<String>,
    /// Optional metrics, and where metrics are pushed.
    pub metrics: MetricsConfig,
    /// ZooKeeper's wire protocol, which is off by default.
    pub zookeeper: ZooKeeperConfig,
    /// Service discovery.
    pub services: ServicesConfig,
    /// TLS for `listen`, `listen_http`, `listen_metrics` and `zookeeper`.
    pub client_tls: TlsConfig,
    /// The console's own certificate, once [`Config::start_browser_tls`] has loaded it. Its expiry is monitored.
    pub console_tls: Option<cfgstore_tls::ServerTls>,

    /// Addresses to listen on for other members; none by default.
    pub listen_peers: Vec<SocketAddr>,
    /// Unix sockets to listen on for other members of this host; none by default.
    pub listen_peer_sockets: Vec<PathBuf>,
    /// Like `listen_peers`, for connections with TLS.
    pub listen_peers_tls: Vec<SocketAddr>,
    /// TLS for `listen_peers_tls` and for connections to `https` peer URLs.
    pub peer_tls: TlsConfig,
    /// URLs that other members reach this one at.
    pub peer_urls: Vec<String>,
    /// How a new member creates or joins its cluster. By default, it forms a single-member cluster.
    pub bootstrap: Bootstrap,
    /// Turns an existing member into a single-member cluster, to recover from the permanent loss of a
    /// majority.
    pub force_new_cluster: bool,
    /// Refuse the data directory of a cluster's member. A server that a client has started sets this.
    pub refuse_cluster: bool,
    /// Refuse changes of the membership that would put the majority at risk. Default true.
    pub strict_reconfig_check: bool,
    /// Maximum number of learners. Default 1.
    pub max_learners: usize,

    /// Require TLS and verified members, and serve only the host's socket while authentication is off.
    pub secure: bool,
    /// Set for a member from `cfgctl cluster create` or `cfgctl join`, whose TLS settings must name its files.
    pub node: Option<cfgstore_join::Node>,
    /// Set by a program that can change the role of its host.
    pub supervisor: Option<crate::supervisor::Supervisor>,
    /// Tokens and password hashing.
    pub auth: AuthSettings,

    /// Largest request, in bytes. Default 1.5 MiB.
    pub max_request_bytes: usize,
    /// Maximum total size of the requests in progress; further requests are rejected. Default 256 MiB. The
    /// effective limit always fits eight requests of the maximum size. One connection may use half of it.
    pub max_pending_request_bytes: usize,
    /// Maximum total size of the responses of at least 16 KiB being sent; further large reads are rejected. Default 512
    /// MiB. One connection may use half of it, and no response counts as more than half. ZooKeeper's clients
    /// have a separate budget of this size. Streams that are not read are reset while HTTP/2 connections hold more.
    pub max_pending_response_bytes: usize,
    /// Maximum number of comparisons in a transaction, and of operations in each branch. Default 128.
    pub max_txn_ops: usize,
    /// Bytes of live data above which puts are refused. Default 2 GiB.
    pub quota_backend_bytes: u64,
    /// Maximum number of connections, counted separately for TCP and unix sockets. Default 65,536, or fewer
    /// if the limit on open files is low. Further connections wait a few seconds for a slot and are then
    /// rejected.
    pub max_connections: usize,
    /// Maximum number of concurrent calls and streams per connection; further ones wait. Default 16,384.
    pub max_concurrent_streams: u32,
    /// Maximum number of connections from one IP address; further ones are closed. `None` means 8,192, at
    /// most half of all connections, and no limit for loopback.
    pub max_connections_per_address: Option<u32>,
    /// Maximum number of concurrent HTTP/2 calls and streams from one IP address; further ones are rejected.
    /// `None` means 65,536, and no limit for loopback.
    pub max_streams_per_address: Option<u32>,
    /// Time limit for a client's TLS handshake. Default 10 s.
    pub handshake_timeout: Duration,
    /// Time limit for the first bytes of a connection and for the headers of each request. It also closes
    /// idle HTTP/1 connections. Default 30 s.
    pub header_timeout: Duration,
    /// Maximum number of watches per stream. Default 10,000.
    pub max_watches_per_stream: usize,
    /// Maximum number of watches on this member (about 500 bytes each). Default 1,000,000.
    pub max_watches: usize,
    /// Interval of progress notifications for idle watches that requested them. Default 10 minutes, minimum
    /// 100 ms.
    pub watch_progress_notify_interval: Duration,
    /// Interval at which idle TCP clients are pinged. Default 30 s.
    pub grpc_keepalive_interval: Duration,
    /// Time that a client has to acknowledge a ping before its connection is closed. Default 20 s.
    pub grpc_keepalive_timeout: Duration,
    /// Time after which a large response, a snapshot or a streamed range is abandoned if the client reads
    /// nothing. Default 30 s.
    pub unread_response_timeout: Duration,

    /// Interval of a leader's heartbeats, in milliseconds. Default 200.
    pub heartbeat_interval_ms: u64,
    /// Time without a heartbeat before an election, in milliseconds. Default 1000. Leases live at least 1.5
    /// times as long.
    pub election_timeout_ms: u64,
    /// Log entries between checkpoints, per started MiB of state. Default 20,000.
    pub snapshot_count: u64,
    /// The policy for automatic compaction. The default, [`AutoCompaction::Bounded`], suits an unattended
    /// store.
    pub auto_compaction: AutoCompaction,
    /// How long a clean shutdown waits for calls in flight. Default 5 s.
    pub shutdown_grace: Duration,
    /// Directory in which notification rules find secrets (`file:PATH`). Default [`DEFAULT_SECRETS_DIR`]; it
    /// need not exist.
    pub notify_secrets_dir: PathBuf,
    /// The hosts to which notifications may be sent. By default, all hosts are allowed.
    pub notify_allowed_targets: cfgstore_notify::AllowedTargets,
    /// How long a notification is retried before it becomes a dead letter. Default 24 hours.
    pub notify_give_up_after: Duration,
}

impl Config {
    /// Returns the default settings, with which the server listens only on the unix socket in `data_dir`.
    pub fn new(data_dir: impl Into<PathBuf>) -> Config {
        Config {
            data_dir: data_dir.into(),
            name: "default".to_owned(),
            listen: Vec::new(),
            advertise_client_urls: Vec::new(),
            socket: None,
            mirror_dir: None,
            otlp: OtlpConfig::default(),
            local_access: Vec::new(),
            labels: Vec::new(),
            mirror_use: MirrorUse::Always,
            listen_metrics: Vec::new(),
            listen_http: Vec::new(),
            cors: Vec::new(),
            host_whitelist: Vec::new(),
            metrics: MetricsConfig::default(),
            zookeeper: ZooKeeperConfig::default(),
            services: ServicesConfig::default(),
            client_tls: TlsConfig::default(),
            console_tls: None,
            listen_peers: Vec::new(),
            listen_peer_sockets: Vec::new(),
            listen_peers_tls: Vec::new(),
            peer_tls: TlsConfig::default(),
            peer_urls: Vec::new(),
            bootstrap: Bootstrap::Alone,
            force_new_cluster: false,
            refuse_cluster: false,
            strict_reconfig_check: true,
            max_learners: 1,
            secure: false,
            node: None,
            supervisor: None,
            auth: AuthSettings::default(),
            max_request_bytes: 3 << 19,
            max_pending_request_bytes: 256 << 20,
            max_pending_response_bytes: 512 << 20,
            max_txn_ops: 128,
            quota_backend_bytes: 2 << 30,
            max_connections: 65_536,
            max_concurrent_streams: 16_384,
            max_connections_per_address: None,
            max_streams_per_address: None,
            handshake_timeout: Duration::from_secs(10),
            header_timeout: Duration::from_secs(30),
            max_watches_per_stream: 10_000,
            max_watches: 1_000_000,
            watch_progress_notify_interval: Duration::from_secs(600),
            grpc_keepalive_interval: Duration::from_secs(30),
            grpc_keepalive_timeout: Duration::from_secs(20),
            unread_response_timeout: Duration::from_secs(30),
            heartbeat_interval_ms: 200,
            election_timeout_ms: 1_000,
            snapshot_count: 20_000,
            auto_compaction: AutoCompaction::Bounded,
            shutdown_grace: Duration::from_secs(5),
            notify_secrets_dir: DEFAULT_SECRETS_DIR.into(),
            notify_allowed_targets: Default::default(),
            notify_give_up_after: Duration::from_secs(24 * 3600),
        }
    }

    /// Refuses settings that are out of range or contradict each other.
    pub fn validate(&self) -> Result<(), StartError> {
        self.metrics.validate()?;
        let refuse = |setting, reason: String| Err(StartError::Config { setting, reason });
        if self.max_request_bytes == 0 || self.max_request_bytes > 256 << 20 {
            return refuse(
                "--max-request-bytes",
                format!("is {}, must be between 1 and 256 MiB", self.max_request_bytes),
            );
        }
        self.auth.validate()?;
        labels::validate(&self.labels)?;
        self.zookeeper.validate(self.max_request_bytes)?;
        if self.max_txn_ops == 0 {
            return refuse("--max-txn-ops", "must be at least 1".into());
        }
        if self.watch_progress_notify_interval < Duration::from_millis(100) {
            return refuse(
                "--watch-progress-notify-interval",
                format!(
                    "is {:?}, must be at least 100ms",
                    self.watch_progress_notify_interval
                ),
            );
        }
        if self.grpc_keepalive_interval.is_zero() || self.grpc_keepalive_timeout.is_zero() {
            return refuse(
                "--grpc-keepalive-interval and --grpc-keepalive-timeout",
                "must be greater than 0, because only pings detect dead clients; omit them to use the defaults".into(),
            );
        }
        if self.max_connections == 0 || self.max_connections > Semaphore::MAX_PERMITS {
            return refuse("--max-connections", "must be at least 1".into());
        }
        if self.max_concurrent_streams == 0 {
            return refuse("--max-concurrent-streams", "must be at least 1".into());
        }
        if self.quota_backend_bytes == 0 {
            return refuse("--quota-backend-bytes", "must be at least 1".into());
        }
        for (setting, is_zero) in [
            (
                "--max-connections-per-address",
                self.max_connections_per_address == Some(0),
            ),
            (
                "--max-streams-per-address",
                self.max_streams_per_address == Some(0),
            ),
            ("--handshake-timeout", self.handshake_timeout.is_zero()),
            ("--header-timeout", self.header_timeout.is_zero()),
        ] {
            if is_zero {
                return refuse(setting, "must be greater than 0".into());
            }
        }
        self.validate_tls()?;
        self.validate_secure()?;
        if self.election_timeout_ms > 50_000 {
            return refuse(
                "--election-timeout",
                format!("is {} ms, at most 50000 are allowed", self.election_timeout_ms),
            );
        }
        if self.election_timeout_ms < 5 * self.heartbeat_interval_ms {
            return refuse(
                "--election-timeout",
                format!(
                    "is {} ms, must be at least five times --heartbeat-interval ({} ms), or one late heartbeat would depose the leader",
                    self.election_timeout_ms, self.heartbeat_interval_ms
                ),
            );
        }
        self.member_config()
            .validate()
            .map_err(|error| StartError::config(error.setting, error.reason))?;
        let addresses = self.listen.iter().chain(&self.zookeeper.listen);
        let sockets = addresses.filter_map(|address| match address {
            ListenAddress::Unix(path) | ListenAddress::UnixTls(path) => Some(path.clone()),
            ListenAddress::Tcp(_) | ListenAddress::TcpTls(_) => None,
        });
        sockets
            .chain([self.socket_path()])
            .try_for_each(check_socket_path)
    }

    /// Returns the paths of the files in the data directory.
    pub fn paths(&self) -> HostPaths {
        HostPaths::new(&self.data_dir)
    }

    /// The host's unix socket.
    pub fn socket_path(&self) -> PathBuf {
        self.socket.clone().unwrap_or_else(|| self.paths().socket())
    }

    /// Returns the minimum lease TTL, which is long enough to outlast an election.
    pub(crate) fn min_lease_ttl_secs(&self) -> i64 {
        (self.election_timeout_ms * 3).div_ceil(2_000) as i64
    }

    /// Returns the size above which a request is rejected unread.
    pub(crate) fn max_wire_bytes(&self) -> usize {
        self.max_request_bytes + GRPC_OVERHEAD_BYTES
    }

    /// Returns the size of the memory budget for requests.
    pub fn max_pending_bytes(&self) -> usize {
        self.max_pending_request_bytes.max(8 * self.max_wire_bytes())
    }

    /// Derives the settings of the Raft member.
    pub(crate) fn member_config(&self) -> MemberConfig {
        let mut member = MemberConfig::new(&self.data_dir);
        member.name = self.name.clone();
        member.client_urls = self.client_urls();
        member.listen_peers = self.listen_peers.clone();
        member.listen_peer_sockets = self.listen_peer_sockets.clone();
        member.listen_peers_tls = self.listen_peers_tls.clone();
        member.peer_urls = self.peer_urls.clone();
        member.bootstrap = self.bootstrap.clone();
        member.force_new_cluster = self.force_new_cluster;
        member.refuse_cluster = self.refuse_cluster;
        member.strict_reconfig_check = self.strict_reconfig_check;
        member.max_learners = self.max_learners;
        member.chooses_voters = self.node.is_some();
        // The configured limit applies to the request. The command in the log is larger: each operation has
        // some overhead, and an `apply` contains each key twice. The member must not reject a request that
        // the server has accepted.
        let keys_again_bytes = self.max_wire_bytes().min(64 << 20);
        member.max_request_bytes = self.max_wire_bytes() + keys_again_bytes;
        let least_segment = 4 * (member.max_request_bytes + member.max_batch_bytes) as u64 + (64 << 10);
        member.segment_size_bytes = member
            .segment_size_bytes
            .max(least_segment.next_multiple_of(1 << 20));
        member.max_queued_bytes = member.max_queued_bytes.max(4 * member.max_request_bytes);
        member.heartbeat_interval_ms = self.heartbeat_interval_ms;
        // As in etcd, this allows for an election that needs a second round.
        member.propose_timeout_ms = 5_000 + 2 * self.election_timeout_ms;
        member.read_timeout_ms = member.propose_timeout_ms;
        member.election_timeout_min_ms = self.election_timeout_ms;
        member.election_timeout_max_ms = self.election_timeout_ms * 2;
        member.checkpoint_log_entries = self.snapshot_count;
        member
    }

    /// URLs that the member list gives to clients.
    pub(crate) fn client_urls(&self) -> Vec<String> {
        if self.advertise_client_urls.is_empty() {
            self.listen.iter().map(ToString::to_string).collect()
        } else {
            self.advertise_client_urls.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_those_of_etcd() {
        let config = Config::new("/d");
        config.validate().unwrap();
        assert_eq!(config.max_request_bytes, 1_572_864);
        assert_eq!(config.min_lease_ttl_secs(), 2);
        assert_eq!(config.max_wire_bytes(), 2 << 20);
    }

    #[test]
    fn contradictions_name_the_flag() {
        let check = |change: fn(&mut Config), text: &str| {
            let mut config = Config::new("/d");
            change(&mut config);
            let error = config.validate().unwrap_err().to_string();
            assert!(error.contains(text), "{error}");
        };
        check(|c| c.max_request_bytes = 0, "--max-request-bytes");
        check(|c| c.max_txn_ops = 0, "--max-txn-ops");
        check(|c| c.heartbeat_interval_ms = 900, "--heartbeat-interval");
        check(|c| c.election_timeout_ms = 60_000, "--election-timeout");
        check(|c| c.quota_backend_bytes = 0, "--quota-backend-bytes");
        check(
            |c| c.watch_progress_notify_interval = Duration::from_millis(99),
            "100ms",
        );
        check(|c| c.snapshot_count = 0, "checkpoint_log_entries");
        check(
            |c| c.data_dir = format!("/{}", "d".repeat(120)).into(),
            "--socket",
        );
        check(
            |c| c.listen.push(ListenAddress::Unix("/s".repeat(60).into())),
            "107",
        );
    }

    #[test]
    fn large_requests_get_large_segments() {
        let mut config = Config::new("/d");
        config.max_request_bytes = 64 << 20;
        config.validate().unwrap();
    }
}
