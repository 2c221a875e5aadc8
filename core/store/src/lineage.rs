//! The ancestors of a store that was restored from a backup.
//!
//! After a backup, the original and the restored store assign revisions independently, so their revisions
//! cannot be compared. A restored store therefore gets a new [`State::cluster_id`], regardless of the
//! cluster's name. It also lists its ancestors, so that an agent can see that it may replace its copy of an
//! ancestor with a copy of this store.

use std::sync::Arc;

use crate::state::State;
use crate::store::Store;

/// Maximum number of ancestors. Beyond it, the oldest are discarded.
pub const MAX_ANCESTORS: usize = 64;

/// A store from whose backup another store was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ancestor {
    /// Its [`State::cluster_id`], or 0 if the backup does not contain it.
    pub cluster_id: u64,
    /// The revision of the backup, which is the last one that both stores have in common.
    pub revision: i64,
    /// A digest of the backup's content, or 0 if unknown. Two backups at the same revision can differ, for
    /// example in their leases.
    pub backup: u64,
}

/// All ancestors, the oldest first. Cloning is O(1).
#[derive(Clone, Default)]
pub(crate) struct Lineage(Option<Arc<[Ancestor]>>);

impl Lineage {
    pub fn ancestors(&self) -> &[Ancestor] {
        self.0.as_deref().unwrap_or_default()
    }

    pub fn push(&mut self, ancestor: Ancestor) {
        let known = self.ancestors();
        let surplus = (known.len() + 1).saturating_sub(MAX_ANCESTORS);
        let kept = known[surplus..].iter().copied();
        self.0 = Some(kept.chain([ancestor]).collect());
    }
}

/// Spreads every bit of `number` over all of the result (the finalizer of SplitMix64).
fn mixed(number: u64) -> u64 {
    let number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}

impl State {
    /// Returns the ancestors, oldest first. The list is empty unless the store was restored from a backup.
    pub fn ancestors(&self) -> &[Ancestor] {
        self.lineage.ancestors()
    }

    /// Returns a hash of all ancestors, or 0 without ancestors. It is the same on all members.
    pub fn origin(&self) -> u64 {
        let ancestors = self.ancestors().iter();
        ancestors.fold(0, |origin, ancestor| {
            let of_ancestor =
                mixed(ancestor.cluster_id) ^ mixed(ancestor.backup) ^ ancestor.revision.unsigned_abs();
            mixed(origin.rotate_left(1) ^ of_ancestor).max(1)
        })
    }

    /// Returns the id that clients see. Revisions are comparable only between states with the same id. It
    /// equals the Raft `group_id` unless the store was restored from a backup.
    pub fn cluster_id(&self, group_id: u64) -> u64 {
        match self.origin() {
            0 => group_id,
            origin => mixed(group_id ^ origin).max(1),
        }
    }
}

impl Store {
    /// Records that this store was restored from a backup of `ancestor`. This changes [`State::cluster_id`],
    /// so the store must not be in use yet.
    pub fn succeed(&mut self, ancestor: Ancestor) {
        self.state.lineage.push(ancestor);
        self.state.add_reveal_gap_after_restore();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_restore_changes_the_cluster_id() {
        let group_id = 7;
        let mut store = Store::new();
        assert_eq!(
            (store.state().origin(), store.state().cluster_id(group_id)),
            (0, group_id)
        );
        let mut ids = vec![group_id];
        for (revision, backup) in [(5, 0), (5, 0), (9, 0)] {
            let cluster_id = store.state().cluster_id(group_id);
            store.succeed(Ancestor {
                cluster_id,
                revision,
                backup,
            });
            ids.push(store.state().cluster_id(group_id));
        }
        let named: Vec<u64> = store
            .state()
            .ancestors()
            .iter()
            .map(|ancestor| ancestor.cluster_id)
            .collect();
        assert_eq!(named, ids[..3]);
        assert_ne!(store.state().cluster_id(8), ids[3]);
        ids.sort_unstable();
        ids.dedup();
        assert_eq!(ids.len(), 4);
    }

    #[test]
    fn restores_of_different_backups_have_different_origins() {
        let restored = |backup| {
            let mut store = Store::new();
            store.succeed(Ancestor {
                cluster_id: 7,
                revision: 5,
                backup,
            });
            store.state().origin()
        };
        assert_eq!(restored(1), restored(1));
        assert_ne!(restored(1), restored(2));
    }

    #[test]
    fn the_oldest_ancestors_are_discarded() {
        let mut store = Store::new();
        for cluster_id in 1..=100 {
            store.succeed(Ancestor {
                cluster_id,
                revision: 2,
                backup: 0,
            });
        }
        let state = store.state();
        let (first, last) = (
            state.ancestors().first().unwrap(),
            state.ancestors().last().unwrap(),
        );
        assert_eq!(
            (state.ancestors().len(), first.cluster_id, last.cluster_id),
            (MAX_ANCESTORS, 37, 100)
        );
    }
}
