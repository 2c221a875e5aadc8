//! What the disk has room for, and what the member needs of it.
//!
//! The log only shrinks when a snapshot covers it, and for a moment both are on the disk. So the disk must never get so full that no
//! snapshot fits any more: nothing that the member could do by itself would help then.

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cfgstore_store::{Command, State};
use tokio::time::Instant;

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

/// Whether the log has room for more.
#[derive(Clone)]
pub(crate) struct Space {
    pub(crate) log: crate::raft::log_store::LogStore,
    /// What one more entry, and the one on its way, may take.
    pub(crate) reserve_bytes: u64,
}

/// How long a command waits for room that the member may be making for itself, and how often it looks.
const ROOM_WAIT: Duration = Duration::from_secs(2);
const ROOM_LOOK: Duration = Duration::from_millis(100);

impl Space {
    /// Whether there is room for a command, perhaps after a moment.
    pub(crate) async fn has_room_for(&self, command: &Command) -> bool {
        let started = Instant::now();
        while self.is_short_for(command) {
            if started.elapsed() >= ROOM_WAIT {
                return false;
            }
            tokio::time::sleep(ROOM_LOOK).await;
        }
        true
    }

    /// Whether the disk has no room for more of the log than was prepared.
    pub(crate) fn is_full(&self) -> bool {
        self.log.writer().stats().no_space.load(Relaxed)
    }

    /// Whether there is too little for a command. What makes the data no larger, such as a compaction, gives space back, and is
    /// taken for longer.
    pub(crate) fn is_short_for(&self, command: &Command) -> bool {
        let reserve = if command.grows() {
            2 * self.reserve_bytes
        } else {
            self.reserve_bytes
        };
        self.is_full() && self.log.writer().stats().remaining.load(Relaxed) < reserve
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
