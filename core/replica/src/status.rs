//! What a member says about itself.

/// Bytes on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// Of log segments, preallocated ones included.
    pub log_bytes: u64,
    /// Of the checkpoint.
    pub checkpoint_bytes: u64,
    /// Of snapshot files.
    pub snapshot_bytes: u64,
}

impl DiskUsage {
    /// Of everything.
    pub fn total_bytes(&self) -> u64 {
        self.log_bytes + self.checkpoint_bytes + self.snapshot_bytes
    }
}

/// A moment's view of a member, cheap to take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Identity of the cluster among members, settled when it was created; never 0. Clients are shown
    /// [`Member::cluster_id`](crate::Member::cluster_id).
    pub group_id: u64,
    /// Identity of this member, never reused; never 0.
    pub member_id: u64,
    /// The member's name.
    pub name: String,
    /// The leader this member knows of.
    pub leader_id: Option<u64>,
    /// True when this member is the leader.
    pub is_leader: bool,
    /// True when this member only learns and has no vote.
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
    /// Bytes of the data, history included: what a quota is compared with.
    pub data_bytes: u64,
    /// What the files take.
    pub disk_usage: DiskUsage,
    /// Syncs of the log since the member was opened: each made one group of writes durable.
    pub log_syncs: u64,
    /// Bytes written to the log since the member was opened, padding included.
    pub log_bytes_written: u64,
    /// Bytes that may still be written to the disk; `None` when that is not known.
    pub disk_free_bytes: Option<u64>,
    /// The disk is full: this member refuses writes soon, until space returns there.
    pub no_space: bool,
}
