//! Settings of a member, with their defaults and limits.
//!
//! The submodules parse individual settings and find the initial members of a cluster.
//! `cfgstored` builds a [`Config`] from the command line. By default, a server listens on no TCP
//! port.

pub(crate) mod compaction;
pub(crate) mod discovery;
mod peers;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use cfgstore_replica::{Bootstrap, MemberConfig};
use cfgstore_server_base::config::{HostConfig, TlsConfig, deref_to_host};
use cfgstore_server_base::start_error::StartError;

use crate::auth::AuthSettings;
pub use compaction::{AutoCompaction, BOUNDED_REVISIONS};

/// The cluster version that corresponds to the API version, which all members support.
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
    /// What a member has in common with an agent.
    pub host: HostConfig,
    /// Human-readable name of the member.
    pub name: String,
    /// When to start publishing the mirror. If `mirror_dir` is set, the mirror is always published.
    pub mirror_use: MirrorUse,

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
    /// Where a new store looks for the backups of an earlier one, if that is not the default directory.
    pub backup_dir: Option<PathBuf>,
    /// Refuse changes of the membership that would put the majority at risk. Default true.
    pub strict_reconfig_check: bool,
    /// Maximum number of learners. Default 1.
    pub max_learners: usize,

    /// Tokens and password hashing.
    pub auth: AuthSettings,

    /// Largest request, in bytes. Default 1.5 MiB.
    pub max_request_bytes: usize,
    /// Maximum total size of the requests in progress; further requests are rejected. Default 256 MiB. The
    /// effective limit always fits eight requests of the maximum size. One connection may use half of it.
    pub max_pending_request_bytes: usize,
    /// Maximum number of comparisons in a transaction, and of operations in each branch. Default 128.
    pub max_txn_ops: usize,
    /// Bytes of live data above which puts are refused. Default 2 GiB.
    pub quota_backend_bytes: u64,
    /// Maximum number of watches per stream. Default 10,000.
    pub max_watches_per_stream: usize,
    /// Maximum number of watches on this member (about 500 bytes each). Default 1,000,000.
    pub max_watches: usize,
    /// Interval of progress notifications for idle watches that requested them. Default 10 minutes, minimum
    /// 100 ms.
    pub watch_progress_notify_interval: Duration,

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
    /// Directory in which notification rules find secrets (`file:PATH`). Default [`DEFAULT_SECRETS_DIR`]; it
    /// need not exist.
    pub notify_secrets_dir: PathBuf,
    /// The hosts to which notifications may be sent. By default, all hosts are allowed.
    pub notify_allowed_targets: cfgstore_notify::AllowedTargets,
    /// How long a notification is retried before it becomes a dead letter. Default 24 hours.
    pub notify_give_up_after: Duration,
}

deref_to_host!(Config);

impl Config {
    /// Returns the default settings, with which the server listens only on the unix socket in `data_dir`.
    pub fn new(data_dir: impl Into<PathBuf>) -> Config {
        Config {
            host: HostConfig::new(data_dir),
            name: "default".to_owned(),
            mirror_use: MirrorUse::Always,
            listen_peers: Vec::new(),
            listen_peer_sockets: Vec::new(),
            listen_peers_tls: Vec::new(),
            peer_tls: TlsConfig::default(),
            peer_urls: Vec::new(),
            bootstrap: Bootstrap::Alone,
            force_new_cluster: false,
            refuse_cluster: false,
            backup_dir: None,
            strict_reconfig_check: true,
            max_learners: 1,
            auth: AuthSettings::default(),
            max_request_bytes: 3 << 19,
            max_pending_request_bytes: 256 << 20,
            max_txn_ops: 128,
            quota_backend_bytes: 2 << 30,
            max_watches_per_stream: 10_000,
            max_watches: 1_000_000,
            watch_progress_notify_interval: Duration::from_secs(600),
            heartbeat_interval_ms: 200,
            election_timeout_ms: 1_000,
            snapshot_count: 20_000,
            auto_compaction: AutoCompaction::Bounded,
            notify_secrets_dir: DEFAULT_SECRETS_DIR.into(),
            notify_allowed_targets: Default::default(),
            notify_give_up_after: Duration::from_secs(24 * 3600),
        }
    }

    /// Refuses settings that are out of range or contradict each other.
    pub fn validate(&self) -> Result<(), StartError> {
        self.host.validate()?;
        let refuse = |setting, reason: String| Err(StartError::Config { setting, reason });
        if self.max_request_bytes == 0 || self.max_request_bytes > 256 << 20 {
            return refuse(
                "--max-request-bytes",
                format!("is {}, must be between 1 and 256 MiB", self.max_request_bytes),
            );
        }
        self.auth.validate()?;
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
        if self.quota_backend_bytes == 0 {
            return refuse("--quota-backend-bytes", "must be at least 1".into());
        }
        self.validate_peer_tls()?;
        self.validate_exposure()?;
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
            .map_err(|error| StartError::config(error.setting, error.reason))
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
        member.bound = self.supervisor.as_ref().and_then(|it| it.bound.clone());
        member.listens_ahead = self.node.is_some();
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
}

#[cfg(test)]
mod tests {
    use cfgstore_server_base::config::ListenAddress;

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
