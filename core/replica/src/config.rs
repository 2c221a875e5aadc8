//! Settings of a member, with their defaults and validation.

use std::net::SocketAddr;
use std::path::PathBuf;

use cfgstore_tls::ServerTls;

use crate::clock::Clock;
use crate::cluster::Bootstrap;
use crate::compaction::CompactionHook;
use crate::error::ConfigError;
use crate::fatal::FatalHook;

/// Settings of a [`Member`](crate::Member). Start with [`MemberConfig::new`] and override fields as needed.
///
/// Each limit bounds a resource that would otherwise grow with load or time.
#[derive(Clone, Debug)]
pub struct MemberConfig {
    /// Directory for `identity`, `wal/`, `checkpoint/` and `snapshot/`, created if missing. The caller must
    /// lock it, because only one process may use it at a time.
    pub data_dir: PathBuf,
    /// Human-readable name of this member, stored in the membership. At most 256 bytes.
    pub name: String,
    /// URLs advertised to other members. Empty for a single-member cluster.
    pub peer_urls: Vec<String>,
    /// URLs advertised to clients. May be empty.
    pub client_urls: Vec<String>,
    /// TCP addresses for connections from other members. Empty for a single-member cluster that will not
    /// grow.
    pub listen_peers: Vec<SocketAddr>,
    /// Whether to listen also on a TCP address that no interface has yet, instead of failing.
    pub listens_ahead: bool,
    /// Additional Unix sockets for connections from members on the same host.
    pub listen_peer_sockets: Vec<PathBuf>,
    /// Like `listen_peers`, for connections with TLS. Requires `peer_tls`.
    pub listen_peers_tls: Vec<SocketAddr>,
    /// The certificates for `listen_peers_tls` and for connections to `https` peer URLs.
    pub peer_tls: Option<ServerTls>,
    /// How a member without data creates or joins a cluster.
    pub bootstrap: Bootstrap,
    /// Removes all other members from the membership and keeps the data. Use it when the majority is
    /// permanently lost.
    pub force_new_cluster: bool,
    /// Refuses a data directory whose membership has peer URLs, because the settings of that cluster are unknown.
    pub refuse_cluster: bool,
    /// Maximum number of learners.
    pub max_learners: usize,
    /// Whether the leader promotes and demotes members by itself, so that the number of voters stays odd.
    pub chooses_voters: bool,
    /// Refuse changes of the membership that would put the majority at risk (etcd's
    /// `--strict-reconfig-check`).
    pub strict_reconfig_check: bool,

    /// Size of a preallocated log segment. At least two exist: the active segment and a spare.
    pub segment_size_bytes: u64,
    /// Largest encoded command accepted by [`Member::propose`](crate::Member::propose).
    pub max_request_bytes: usize,
    /// A Raft entry is closed once it holds this many commands.
    pub max_batch_commands: usize,
    /// A Raft entry is closed once its commands reach this size (one command may exceed it alone).
    pub max_batch_bytes: usize,
    /// Maximum number of queued commands. Further commands fail with `TooManyRequests`.
    pub max_queued_commands: usize,
    /// Maximum size of the queued commands. Further commands fail with `TooManyRequests`.
    pub max_queued_bytes: usize,
    /// How long a proposal waits for its outcome before it fails with `Timeout` (outcome unknown).
    pub propose_timeout_ms: u64,
    /// How long a read barrier waits before it fails with `Timeout`.
    pub read_timeout_ms: u64,
    /// Memory budget for durable log entries, which are cached for lagging members and for the applier. Older
    /// entries are read from disk. Entries that are not yet durable always stay in memory.
    pub entry_cache_bytes: usize,

    /// Number of log entries after which the checkpoint is updated, per started MiB of state.
    pub checkpoint_log_entries: u64,
    /// Size of the state, with its history and change log, up to which a checkpoint is kept. sled needs a
    /// multiple of this size in memory during an update. A larger state starts from its newest snapshot.
    pub checkpoint_max_bytes: u64,
    /// Log growth after which a snapshot is written and older entries are purged. If the last snapshot is
    /// larger, its size is the threshold, which bounds write amplification. For a small state the threshold
    /// is lower: one segment or four times the last snapshot, whichever is larger.
    pub snapshot_log_bytes: u64,
    /// Maximum size of the log that the leader retains for reachable followers that lag. Followers that lag
    /// further receive a snapshot. Entries after the oldest snapshot file are always retained.
    pub max_log_bytes_for_followers: u64,

    /// Shortest time without a leader's heartbeat before an election starts.
    pub election_timeout_min_ms: u64,
    /// Longest time without a heartbeat before an election starts. The actual timeout is random.
    pub election_timeout_max_ms: u64,
    /// Interval of a leader's heartbeats.
    pub heartbeat_interval_ms: u64,

    /// Handler of fatal errors. The default aborts the process, and tests replace it.
    pub fatal: FatalHook,
    /// Callback for each compaction.
    pub on_compaction: CompactionHook,
    /// Receives the TCP addresses for peers as soon as they are bound, before the member reads its log or calls others.
    pub bound: Option<tokio::sync::mpsc::UnboundedSender<Vec<SocketAddr>>>,

    pub(crate) clock: Clock,
    /// Addresses to use instead of peer URLs.
    #[cfg(test)]
    pub(crate) reach: std::collections::BTreeMap<String, String>,
}

impl MemberConfig {
    /// Returns the default settings for a member that stores its files in `data_dir`.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        Self {
            data_dir: data_dir.into(),
            name: "default".to_owned(),
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            listen_peers: Vec::new(),
            listens_ahead: false,
            listen_peer_sockets: Vec::new(),
            listen_peers_tls: Vec::new(),
            peer_tls: None,
            bootstrap: Bootstrap::Alone,
            force_new_cluster: false,
            refuse_cluster: false,
            max_learners: 1,
            chooses_voters: false,
            strict_reconfig_check: true,
            segment_size_bytes: 16 << 20,
            max_request_bytes: 2 << 20,
            max_batch_commands: 1024,
            max_batch_bytes: 1 << 20,
            max_queued_commands: 16_384,
            max_queued_bytes: 64 << 20,
            propose_timeout_ms: 7_000,
            read_timeout_ms: 7_000,
            entry_cache_bytes: 8 << 20,
            checkpoint_log_entries: 20_000,
            checkpoint_max_bytes: 4 << 20,
            snapshot_log_bytes: 64 << 20,
            max_log_bytes_for_followers: 256 << 20,
            election_timeout_min_ms: 1_000,
            election_timeout_max_ms: 2_000,
            heartbeat_interval_ms: 200,
            fatal: FatalHook::default(),
            on_compaction: CompactionHook::default(),
            clock: Clock::default(),
            #[cfg(test)]
            reach: std::collections::BTreeMap::new(),
            bound: None,
        }
    }

    /// Returns whether no other member can reach this one, as in the store of a single host.
    pub fn has_no_peers(&self) -> bool {
        self.peer_urls.is_empty()
            && self.listen_peers.is_empty()
            && self.listen_peer_sockets.is_empty()
            && self.listen_peers_tls.is_empty()
    }

    /// Checks that the settings are in range and consistent with each other.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let refuse = |setting: &'static str, reason: String| Err(ConfigError { setting, reason });
        if self.name.len() > 256 {
            return refuse(
                "name",
                format!("is {} bytes long, at most 256 are allowed", self.name.len()),
            );
        }
        if self.heartbeat_interval_ms == 0 {
            return refuse("heartbeat_interval_ms", "must be at least 1".into());
        }
        if self.election_timeout_min_ms < 5 * self.heartbeat_interval_ms {
            return refuse(
                "election_timeout_min_ms",
                format!(
                    "is {}, but must be at least 5 times heartbeat_interval_ms ({}), or a single late heartbeat would \
                     depose the leader",
                    self.election_timeout_min_ms, self.heartbeat_interval_ms
                ),
            );
        }
        if self.election_timeout_max_ms <= self.election_timeout_min_ms {
            return refuse(
                "election_timeout_max_ms",
                format!(
                    "is {}, but must be greater than election_timeout_min_ms ({}), or members would all campaign at once",
                    self.election_timeout_max_ms, self.election_timeout_min_ms
                ),
            );
        }
        if self.max_request_bytes == 0 || self.max_batch_commands == 0 || self.max_batch_bytes == 0 {
            return refuse(
                "max_request_bytes, max_batch_commands, max_batch_bytes",
                "must be at least 1".into(),
            );
        }
        if self.max_request_bytes > (1 << 30) || self.segment_size_bytes > (1 << 31) {
            return refuse(
                "max_request_bytes, segment_size_bytes",
                "must be at most 1 GiB and 2 GiB".into(),
            );
        }
        let least_segment = 4 * (self.max_request_bytes + self.max_batch_bytes) as u64 + (64 << 10);
        if self.segment_size_bytes < least_segment {
            return refuse(
                "segment_size_bytes",
                format!(
                    "is {}, but must be at least {least_segment}: four times max_request_bytes + \
                     max_batch_bytes, so that the entries in flight always fit",
                    self.segment_size_bytes
                ),
            );
        }
        if self.max_queued_bytes < self.max_request_bytes || self.max_queued_commands == 0 {
            return refuse(
                "max_queued_bytes",
                format!(
                    "is {}, but must hold at least one request of max_request_bytes",
                    self.max_queued_bytes
                ),
            );
        }
        if self.checkpoint_log_entries == 0 || self.snapshot_log_bytes == 0 {
            return refuse(
                "checkpoint_log_entries, snapshot_log_bytes",
                "must be at least 1".into(),
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_consistent() {
        MemberConfig::new("x").validate().unwrap();
    }

    #[test]
    fn validation_errors_name_the_setting() {
        let check = |change: fn(&mut MemberConfig), setting: &str| {
            let mut config = MemberConfig::new("x");
            change(&mut config);
            let error = config.validate().unwrap_err();
            assert!(error.setting.contains(setting), "{error}");
        };
        check(|c| c.heartbeat_interval_ms = 500, "election_timeout_min_ms");
        check(|c| c.heartbeat_interval_ms = 0, "heartbeat_interval_ms");
        check(|c| c.election_timeout_max_ms = 1_000, "election_timeout_max_ms");
        check(|c| c.segment_size_bytes = 1 << 20, "segment_size_bytes");
        check(|c| c.max_queued_bytes = 10, "max_queued_bytes");
        check(|c| c.name = "n".repeat(257), "name");
        check(|c| c.snapshot_log_bytes = 0, "snapshot_log_bytes");
    }
}
