//! The status that a member reports.

/// Bytes on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// Size of the log segments, including the preallocated spare.
    pub log_bytes: u64,
    /// Size of the checkpoint.
    pub checkpoint_bytes: u64,
    /// Size of the snapshot files.
    pub snapshot_bytes: u64,
}

impl DiskUsage {
    /// Returns the total size.
    pub fn total_bytes(&self) -> u64 {
        self.log_bytes + self.checkpoint_bytes + self.snapshot_bytes
    }
}

/// Status of a member at one point in time. It is cheap to obtain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Id of the Raft group, fixed when the cluster is created. Never 0. Clients see
    /// [`Member::cluster_id`](crate::Member::cluster_id) instead.
    pub group_id: u64,
    /// Identity of this member, never reused; never 0.
    pub member_id: u64,
    /// The member's name.
    pub name: String,
    /// The leader this member knows of.
    pub leader_id: Option<u64>,
    /// Whether this member is the leader.
    pub is_leader: bool,
    /// Whether this member is a learner.
    pub is_learner: bool,
    /// Raft term.
    pub term: u64,
    /// Index of the last entry in the log, 0 when empty.
    pub last_log_index: u64,
    /// Index of the last entry known to be committed, 0 when none.
    pub committed_index: u64,
    /// Index of the last entry applied to the state, 0 when none.
    pub applied_index: u64,
    /// Index up to which the newest snapshot file reaches, 0 when none.
    pub snapshot_index: u64,
    /// Index up to which the log has been purged, 0 when none.
    pub purged_index: u64,
    /// Size of the data including history. The quota applies to this value.
    pub data_bytes: u64,
    /// Disk space used by the member's files.
    pub disk_usage: DiskUsage,
    /// Syncs of the log since the member was opened: each made one group of writes durable.
    pub log_syncs: u64,
    /// Bytes written to the log since the member was opened, padding included.
    pub log_bytes_written: u64,
    /// Free disk space, or `None` if it is unknown.
    pub disk_free_bytes: Option<u64>,
    /// Whether the disk is full. The member then soon refuses writes until space is freed.
    pub no_space: bool,
}
