//! What the disk has room for, and what the member needs of it.
//!
//! The log only shrinks when a snapshot covers it, and for a moment both are on the disk. So the disk must never get so full that no
//! snapshot fits any more: nothing that the member could do by itself would help then.

use std::path::Path;

use cfgstore_store::State;

use crate::disk::Disk;

/// What a snapshot has besides keys, history and changes, at most, for a store without very many leases.
const SNAPSHOT_EXTRA_BYTES: u64 = 1 << 20;

/// The room on a member's disk, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    /// That nobody uses.
    free: u64,
    /// That a snapshot of the present state takes.
    snapshot: u64,
    /// That one takes once all history is compacted.
    least_snapshot: u64,
    /// A segment of the log.
    segment: u64,
}

impl Room {
    pub(crate) fn look(disk: &dyn Disk, dir: &Path, state: &State, segment_bytes: u64) -> Room {
        let history = state.history_bytes() + state.history_key_bytes();
        let least_snapshot =
            state.size_bytes() - state.history_bytes() + state.change_log_bytes() + SNAPSHOT_EXTRA_BYTES;
        Room {
            // Where that is not known, writing will tell.
            free: disk.free_bytes(dir).unwrap_or(u64::MAX),
            snapshot: least_snapshot + history,
            least_snapshot,
            segment: segment_bytes,
        }
    }

    /// Whether it is time to save room: with a little more log, a snapshot would no longer fit.
    pub(crate) fn is_tight(&self) -> bool {
        self.free < self.snapshot.saturating_add(4 * self.segment)
    }

    /// Whether there is so much that a checkpoint, which only makes starts faster, won't make it tight.
    pub(crate) fn is_ample(&self) -> bool {
        self.free >= self.snapshot.saturating_mul(4).saturating_add(5 * self.segment)
    }

    /// Whether a snapshot of the present state fits.
    pub(crate) fn fits_snapshot(&self) -> bool {
        self.free >= self.snapshot
    }

    /// What the log must leave free.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.least_snapshot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_saved_before_a_snapshot_no_longer_fits() {
        let at = |free| Room {
            free,
            snapshot: 50,
            least_snapshot: 10,
            segment: 16,
        };
        let known = |free| {
            let room = at(free);
            (room.is_ample(), room.is_tight(), room.fits_snapshot())
        };
        assert_eq!(known(u64::MAX), (true, false, true));
        assert_eq!(known(280), (true, false, true));
        assert_eq!(known(114), (false, false, true));
        assert_eq!(known(113), (false, true, true));
        assert_eq!(known(49), (false, true, false));
    }
}
