//! The lower bound that gives a reader its own writes.

/// The oldest revision that a read may see. The default accepts every snapshot.
///
/// Revisions of different stores cannot be compared, so the bound also names its store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MinRevision {
    /// The revision, or 0 for no bound.
    pub revision: i64,
    /// The store that the revision belongs to. If 0, it belongs to the store that the mirror shows.
    pub cluster_id: u64,
    /// The store that the mirror showed when the bound was set, if that was a different store, otherwise 0.
    /// That store has been replaced, so reads wait until the mirror no longer shows it.
    pub replaced_cluster_id: u64,
}

impl MinRevision {
    /// Returns whether a snapshot of the given store and revision satisfies the bound.
    ///
    /// A store that the bound does not name is newer than the bound, and therefore satisfies it.
    pub fn is_met_by(self, cluster_id: u64, revision: i64) -> bool {
        if self.cluster_id == 0 || cluster_id == self.cluster_id {
            revision >= self.revision
        } else {
            cluster_id != self.replaced_cluster_id
        }
    }
}
