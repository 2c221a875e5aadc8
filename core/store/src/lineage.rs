//! Which stores this one continues: it was restored from a backup of the last of them, which had been restored from one of
//! the one before, and so on.
//!
//! Revisions of two stores can't be compared, though one was restored from a backup of the other: from the backup on, each
//! has its own. So a restored store has an id of its own ([`State::cluster_id`]), whatever its cluster is called, and names
//! those that it continues, so that a copy of one of them can be replaced by a copy of this one.

use std::sync::Arc;

use crate::state::State;
use crate::store::Store;

/// The most ancestors kept; the oldest are forgotten for new ones.
pub const MAX_ANCESTORS: usize = 64;

/// A store that another one continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ancestor {
    /// Its id, as [`State::cluster_id`] gives it; 0: the backup does not say.
    pub cluster_id: u64,
    /// Its revision in the backup: the last one that both have.
    pub revision: i64,
    /// A digest of the backup's content: two backups may have the same revision and differ, in leases for instance. 0: it is not known.
    pub backup: u64,
}

/// All ancestors, the oldest first. A clone is O(1).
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
    /// The stores that this one continues, the oldest first; none, unless it was restored from a backup.
    pub fn ancestors(&self) -> &[Ancestor] {
        self.lineage.ancestors()
    }

    /// A number that stands for all ancestors; 0 if there are none. Equal on all members of a cluster.
    pub fn origin(&self) -> u64 {
        let ancestors = self.ancestors().iter();
        ancestors.fold(0, |origin, ancestor| {
            let of_ancestor =
                mixed(ancestor.cluster_id) ^ mixed(ancestor.backup) ^ ancestor.revision.unsigned_abs();
            mixed(origin.rotate_left(1) ^ of_ancestor).max(1)
        })
    }

    /// Names the store that this state is a version of: revisions can be compared only if this is the same. It is the
    /// cluster's id, unless the store was restored from a backup.
    pub fn cluster_id(&self, group_id: u64) -> u64 {
        match self.origin() {
            0 => group_id,
            origin => mixed(group_id ^ origin).max(1),
        }
    }
}

impl Store {
    /// Makes this the successor of the store that it was loaded from a backup of. Not for a store that is in use: it
    /// changes [`State::cluster_id`].
    pub fn succeed(&mut self, ancestor: Ancestor) {
        self.state.lineage.push(ancestor);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_restore_makes_another_store() {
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
    fn restores_of_different_backups_make_different_stores() {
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
    fn the_oldest_ancestors_are_forgotten() {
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
