//! Error types of a member.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::snapshot::SnapshotError;

/// A copy of a data directory is no remedy, because it lacks the member's latest votes and entries.
const RECOVERY: &str = "To recover, follow docs/troubleshooting/recovery.md#the-write-ahead-log-is-damaged. A member of a cluster from `cfgctl cluster create` joins again \
    without its log; do not remove it. In a cluster that was set up with flags, remove the member (`cfgctl member remove`) and \
    add it again with an empty data directory. A single store or a cluster's only member needs `cfgctl backup restore`, \
    `cfgctl snapshot restore` into an empty directory, or that page's last resort";

/// A setting that contradicts another or is out of range.
#[derive(Clone, Debug, Error)]
#[error("setting {setting} {reason}")]
pub struct ConfigError {
    /// Name(s) of the setting.
    pub setting: &'static str,
    /// Why the value is invalid.
    pub reason: String,
}

/// Location and description of damage in a file.
#[derive(Clone, Debug, Error)]
#[error("{} is damaged at offset {offset}: {expected}", .file.display())]
pub struct Damage {
    /// The damaged file.
    pub file: PathBuf,
    /// Byte offset of the first bad structure.
    pub offset: u64,
    /// What was expected there and what was found instead.
    pub expected: String,
}

/// Error of creating or joining a cluster.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum BootstrapError {
    /// The initial cluster does not list this member.
    #[error(
        "member {name:?} is not in the initial cluster, which names {}: give it one of these names, or add it to the list \
         of every member",
        .listed.join(", ")
    )]
    NotListed {
        /// This member's name.
        name: String,
        /// The names in the list.
        listed: Vec<String>,
    },
    /// The initial cluster and this member's settings have different peer URLs for it.
    #[error(
        "the initial cluster lists member {name:?} with the peer URLs {}, but its own setting is {}: they \
         must be the same",
        .listed.join(","), if .own.is_empty() { "none".to_owned() } else { .own.join(",") }
    )]
    PeerUrlsDiffer {
        /// This member's name.
        name: String,
        /// Peer URLs in the list.
        listed: Vec<String>,
        /// This member's `peer_urls`.
        own: Vec<String>,
    },
    /// Discovery of the other initial members failed.
    #[error("the other members of the new cluster cannot be found: {reason}")]
    NotDiscovered {
        /// The error of the discovery method.
        reason: String,
    },
    /// Two members of the list have the same name.
    #[error("the initial cluster names member {name:?} more than once, with other URLs in between")]
    DuplicateName {
        /// The name.
        name: String,
    },
    /// Two members of the list have the same peer URL.
    #[error("the initial cluster gives peer URL {url} to more than one member")]
    DuplicateUrl {
        /// The URL.
        url: String,
    },
    /// A member of the list has no name or no peer URL.
    #[error("the initial cluster has no peer URL, or no name, for member {name:?}")]
    Incomplete {
        /// Member name.
        name: String,
    },
    /// The directory was set up for another cluster, or as another member, but holds no data yet.
    #[error(
        "the data directory was set up for member {directory_member:016x} of cluster {directory_cluster:016x}, but the settings make \
         this member {member_id:016x} of cluster {group_id:016x}. The directory holds no data yet: remove it, or put the \
         settings back"
    )]
    OtherDirectory {
        /// Cluster id in the directory.
        directory_cluster: u64,
        /// Member id in the directory.
        directory_member: u64,
        /// Cluster id derived from the settings.
        group_id: u64,
        /// Member id derived from the settings.
        member_id: u64,
    },
    /// This member already belongs to a running cluster, but has lost its data directory.
    #[error(
        "member {member_id:016x} ({name:?}) has already been bootstrapped, but its data directory is empty. It must not come \
         back under its old id, since it could vote twice: remove it with `cfgctl member remove {member_id:016x}`, add it \
         again with `cfgctl member add`, and start it with the initial cluster state `existing` (see docs/other/manual-cluster.md)"
    )]
    AlreadyBootstrapped {
        /// Member id.
        member_id: u64,
        /// Member name.
        name: String,
    },
    /// The cluster does not know a member with these peer URLs.
    #[error(
        "cluster {group_id:016x} has no member with the peer URLs {}: add it first, with `cfgctl member add {name} \
         --peer-urls={}`",
        .peer_urls.join(","), .peer_urls.join(",")
    )]
    NotAdded {
        /// Id of the cluster that was queried.
        group_id: u64,
        /// This member's name.
        name: String,
        /// This member's peer URLs.
        peer_urls: Vec<String>,
    },
    /// No member of the existing cluster responded.
    #[error(
        "no member of the existing cluster responded within {waited_ms} ms: {}. Start the other members \
         first, and check the initial cluster and the network",
        .responses.join("; ")
    )]
    NoResponse {
        /// Time spent trying.
        waited_ms: u64,
        /// Result for each peer URL.
        responses: Vec<String>,
    },
}

/// Error of [`Member::open`](crate::Member::open).
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The settings contradict each other.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The member has no data and could not create or join its cluster.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// A file or directory could not be read, created or written.
    #[error("cannot {action} {}: {source}", .path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// The disk has no room for the log of a new member.
    #[error(
        "no space left to create the first log segment in {}, which needs {} MiB, and as much again for the next: \
         free space on its file system",
        .directory.display(), .size_bytes.div_ceil(1 << 20)
    )]
    NoSpace {
        /// The log's directory.
        directory: PathBuf,
        /// The size of a segment.
        size_bytes: u64,
    },
    /// The target directory of a restore is not empty.
    #[error("{} is not empty; restore to an empty or new directory", .0.display())]
    NotEmpty(PathBuf),
    /// The directory belongs to a cluster, which [`MemberConfig::refuse_cluster`](crate::MemberConfig) forbids.
    #[error(
        "{} belongs to a member of a cluster, which a client does not start, because it lacks the member's settings: \
         start the member's service, or give the client the addresses of the other members as its endpoints",
        .0.display()
    )]
    ClusterMember(PathBuf),
    /// The settings name other members, but the directory holds a store that has never had a peer URL.
    #[error(
        "{} holds the store of a single host, so this server would never join the other members: move the directory \
         away, or choose an empty one. To keep its keys, run `cfgctl snapshot save` on that store, and then \
         `cfgctl migrate` on the cluster",
        .0.display()
    )]
    SingleHostStore(PathBuf),
    /// A peer address cannot be bound.
    #[error(
        "cannot listen for other members on {address}: {source}. Choose another address, or stop the \
         process that uses it"
    )]
    Listen {
        /// The address, or the path of the unix socket.
        address: String,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// Another process, or another member in this process, uses the directory.
    #[error("{} is in use by another process; stop that process first", .0.display())]
    InUse(PathBuf),
    /// The write-ahead log is damaged before its end, so acknowledged data is missing.
    #[error(
        "the write-ahead log is damaged before its end, so acknowledged writes may be missing: {0}. This \
         member will not start, because it could return wrong data. {RECOVERY}"
    )]
    LogDamaged(Damage),
    /// No valid checkpoint or snapshot covers the purged part of the log.
    #[error(
        "the log starts after index {purged_index}, but no valid checkpoint or snapshot reaches that far ({found}). {RECOVERY}"
    )]
    StateMissing {
        /// Last index purged from the log.
        purged_index: u64,
        /// Description of the files that were found.
        found: String,
    },
    /// The checkpoint or snapshot is newer than the log: the log's end has been lost.
    #[error(
        "the checkpoint covers log index {applied_index}, but the log ends at {last_index}: the last write is damaged, or log files are missing. \
         Put them back if you can. {RECOVERY}"
    )]
    LogTooShort {
        /// Index the checkpoint or snapshot covers.
        applied_index: u64,
        /// Last index of the log.
        last_index: u64,
    },
    /// The last frames of the log are missing, so acknowledged entries or votes may be lost.
    #[error(
        "{} holds {found_frames} frames of the log, but {written_frames} were written: files are missing \
         from its end, its end is damaged, or it is an older copy. This member may have lost acknowledged writes and its vote. \
         Put missing files back if you can. {RECOVERY}",
        .directory.display()
    )]
    LogEndLost {
        /// The log's directory.
        directory: PathBuf,
        /// Sequence number of the last frame found.
        found_frames: u64,
        /// Sequence number of the last frame known to have been durable.
        written_frames: u64,
    },
    /// A file does not start with the expected magic bytes.
    #[error("{} is not a cfgstore {kind} file: it starts with other bytes. Move it away if it does not belong there", .file.display())]
    Foreign {
        /// The file.
        file: PathBuf,
        /// The expected kind of file.
        kind: &'static str,
    },
    /// A file was written by a newer version of cfgstore.
    #[error(
        "{} has {kind} format version {found}, this program reads up to {supported}: start the newer version of cfgstore that wrote it",
        .file.display()
    )]
    NewerFormat {
        /// The file.
        file: PathBuf,
        /// The kind of file.
        kind: &'static str,
        /// Version found.
        found: u32,
        /// The version that this program reads.
        supported: u32,
    },
    /// A file belongs to another cluster or member.
    #[error(
        "{} belongs to another member (cluster {found_cluster:016x}, member {found_member:016x}; this directory is cluster \
         {cluster:016x}, member {member:016x}): files of different data directories have been mixed",
        .file.display()
    )]
    OtherMember {
        /// The file.
        file: PathBuf,
        /// Cluster id in the file.
        found_cluster: u64,
        /// Member id in the file.
        found_member: u64,
        /// Cluster id of the directory.
        cluster: u64,
        /// Member id of the directory.
        member: u64,
    },
    /// The identity file is damaged.
    #[error("the member's identity is unreadable: {0}. {RECOVERY}")]
    IdentityDamaged(Damage),
    /// `wal/` holds a log but the identity file is missing.
    #[error("{} is missing although the directory holds a log. {RECOVERY}", .0.display())]
    IdentityMissing(PathBuf),
    /// Raft could not start from the recovered state.
    #[error("Raft could not start: {0}")]
    Raft(String),
    /// The member did not reach a serving state in time.
    #[error("the member did not become ready within {waited_ms} ms: {state}")]
    NotReady {
        /// Time spent waiting.
        waited_ms: u64,
        /// The member's state at the timeout.
        state: String,
    },
}

impl OpenError {
    /// Returns a function for `map_err` that adds the action and the path to an I/O error.
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io {
            action,
            path: path.to_owned(),
            source,
        }
    }

    pub(crate) fn raft(error: impl ToString) -> Self {
        Self::Raft(error.to_string())
    }

    pub(crate) fn snapshot(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Io { action, path, source } => Self::Io { action, path, source },
            other => Self::raft(other),
        }
    }
}

/// Error of a proposal. [`ProposeError::maybe_committed`] reports whether the command may still have been
/// applied.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProposeError {
    /// This member makes no progress. Nothing was written.
    #[error("this member is stalled: {0}; nothing was written, so try another member")]
    Stalled(crate::Stall),
    /// This follower's disk is full. Nothing was written.
    #[error("this member's disk is full; nothing was written, so try another member")]
    FollowerFull,
    /// No leader accepted the command. Nothing was written.
    #[error("no leader: this member cannot accept writes now, retry or use another member")]
    NoLeader {
        /// The leader, if known.
        leader_id: Option<u64>,
    },
    /// The queue of waiting proposals is full; nothing was written.
    #[error("too many requests: the queue of waiting writes is full, retry later")]
    TooManyRequests,
    /// The command is larger than `max_request_bytes`; nothing was written.
    #[error("the request is {size_bytes} bytes when encoded, the limit is {limit_bytes}")]
    TooLarge {
        /// Encoded size.
        size_bytes: usize,
        /// The limit.
        limit_bytes: usize,
    },
    /// The disk is too full to prepare the next log segment. Nothing was written, and reads still work.
    #[error(
        "no space: the disk is too full to grow the log; free some space and writes resume automatically"
    )]
    NoSpace,
    /// The command needs a feature that another member lacks. Nothing was written.
    #[error(
        "member {member_id:016x} runs a version of cfgstore without this feature; {hint}",
        hint = self.hint()
    )]
    MemberTooOld {
        /// The member.
        member_id: u64,
    },
    /// The command is the first to use a feature, and a member did not confirm that it supports the feature.
    /// Nothing was written.
    #[error(
        "all members must confirm their version before this feature is first used, but member \
         {member_id:016x} does not respond; {hint}",
        hint = self.hint()
    )]
    MemberVersionUnknown {
        /// The member.
        member_id: u64,
    },
    /// A client's key is in a folder that the server has to take over, and cannot be moved. Nothing was written.
    #[error(
        "only cfgstore may write in the folder of the key {key}, but cannot move that key ({reason}); {hint}",
        hint = self.hint()
    )]
    KeyNotMoved {
        /// The key, or the start of a long one, with escapes.
        key: String,
        /// Why the store refuses the move.
        reason: String,
    },
    /// The member is shutting down; nothing was written.
    #[error("the member is shutting down")]
    ShuttingDown,
    /// Leadership or the member was lost while the proposal was in flight; it may or may not be applied.
    #[error("the outcome of the write is unknown: {reason}")]
    Unavailable {
        /// The cause.
        reason: String,
    },
    /// The proposal timed out. It may or may not be applied.
    #[error("the write was not finished within {timeout_ms} ms; it may still be applied")]
    Timeout {
        /// The limit.
        timeout_ms: u64,
    },
}

impl ProposeError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::MemberTooOld { .. } => "upgrade all members first",
            Self::MemberVersionUnknown { .. } => "start it or remove it",
            Self::KeyNotMoved { .. } => "save its value and delete it, and writes resume",
            _ => "",
        }
    }

    /// Returns whether the command may have been applied, or may be applied later, despite this error.
    pub fn maybe_committed(&self) -> bool {
        matches!(self, Self::Unavailable { .. } | Self::Timeout { .. })
    }
}

/// Error of a read barrier or a lease request.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadError {
    /// This member has long been behind the leader.
    #[error("this member lags behind the leader; try another member")]
    Lagging,
    /// There is no leader, or the request reached a member that is not the leader.
    #[error("no leader: this member cannot confirm a linearizable read now, retry or use another member")]
    NoLeader {
        /// The leader, if known.
        leader_id: Option<u64>,
    },
    /// Too many reads wait for confirmation.
    #[error("too many requests: the queue of waiting reads is full, retry later")]
    TooManyRequests,
    /// The member is shutting down.
    #[error("the member is shutting down")]
    ShuttingDown,
    /// Leadership could not be confirmed.
    #[error("the read could not be confirmed: {reason}")]
    Unavailable {
        /// The cause.
        reason: String,
    },
    /// Leadership was not confirmed within the time limit.
    #[error("the read was not confirmed within {timeout_ms} ms")]
    Timeout {
        /// The limit.
        timeout_ms: u64,
    },
}

/// Error of [`Member::shutdown`](crate::Member::shutdown). The member has still stopped, and no acknowledged
/// write is lost: the next start replays the log.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum ShutdownError {
    /// The final checkpoint failed.
    #[error("the final checkpoint failed, the next start replays the log instead: {0}")]
    Checkpoint(String),
    /// A task or thread did not stop cleanly.
    #[error("{0}")]
    Task(String),
}
