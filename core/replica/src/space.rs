//! Disk space accounting.
//!
//! The log shrinks only after a snapshot covers it, so both must fit on the disk together. The log therefore
//! always leaves space for one snapshot. Before that space is needed, the checkpoint and the older snapshot
//! are removed. If that is not enough, the member refuses writes that grow the data. It still accepts writes
//! that free space, serves reads, and recovers automatically when space is available. Startup writes nothing
//! that a full disk could refuse.
//!
//! A full disk stops the cluster only if the members with free space are not a majority. Followers report a
//! full disk in their heartbeat responses, and a leader with a full disk transfers leadership
//! (`membership::lead`). A full member takes part for as long as it can and catches up later.

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cfgstore_store::{Command, State};
use tokio::time::Instant;

use crate::disk::Disk;

/// Allowance for the snapshot contents other than keys, history and changes. It suffices unless there are
/// very many leases.
const SNAPSHOT_EXTRA_BYTES: u64 = 1 << 20;

/// Free disk space and the member's requirements, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskSpace {
    free: u64,
    /// Size of a snapshot of the current state.
    snapshot: u64,
    /// Size of a snapshot after all history is compacted.
    least_snapshot: u64,
    /// The part of both sizes that is only an allowance.
    allowance: u64,
    /// Size of a log segment.
    segment: u64,
}

impl DiskSpace {
    pub(crate) fn measure(disk: &dyn Disk, dir: &Path, state: &State, segment_bytes: u64) -> DiskSpace {
        let history = state.history_bytes() + state.history_key_bytes();
        let beside_keys = state.change_log_bytes() + state.auth().size_bytes() as u64 + SNAPSHOT_EXTRA_BYTES;
        let least_snapshot = state.size_bytes() - state.history_bytes() + beside_keys;
        DiskSpace {
            // If the free space is unknown, only a failed write reveals a full disk.
            free: disk.free_bytes(dir).unwrap_or(u64::MAX),
            snapshot: least_snapshot + history,
            least_snapshot,
            allowance: SNAPSHOT_EXTRA_BYTES,
            segment: segment_bytes,
        }
    }

    /// Returns whether a few more log segments would leave no space for a snapshot.
    pub(crate) fn is_tight(&self) -> bool {
        self.free < self.snapshot.saturating_add(4 * self.segment)
    }

    /// Returns whether the optional checkpoint fits without making space tight.
    pub(crate) fn is_ample(&self) -> bool {
        self.free >= self.snapshot.saturating_mul(4).saturating_add(5 * self.segment)
    }

    /// Returns whether a snapshot of the current state is likely to fit.
    ///
    /// This leaves out the allowance. If the log grows while a snapshot is written, a little less than the reserve may
    /// be free afterwards, and only the next snapshot can free more.
    pub(crate) fn fits_snapshot(&self) -> bool {
        self.free >= self.snapshot_bytes()
    }

    /// Returns the estimated size of a snapshot of the current state, without the allowance.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        self.snapshot - self.allowance
    }

    /// Returns the space that the log must leave free.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.least_snapshot
    }
}

/// Decides whether the log has space for a command.
#[derive(Clone)]
pub(crate) struct LogSpace {
    pub(crate) log: crate::raft::log_store::LogStore,
    /// Maximum size of one entry. A command that grows the data needs twice this space.
    pub(crate) reserve_bytes: u64,
}

/// How long a command waits for the member to free space, and how often it checks.
const SPACE_TIMEOUT: Duration = Duration::from_secs(2);
const SPACE_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl LogSpace {
    /// Returns whether there is space for a command, waiting briefly if necessary.
    pub(crate) async fn has_space_for(&self, command: &Command) -> bool {
        let started = Instant::now();
        while self.is_short(command.grows()) {
            if started.elapsed() >= SPACE_TIMEOUT {
                return false;
            }
            tokio::time::sleep(SPACE_POLL_INTERVAL).await;
        }
        true
    }

    /// Returns whether the disk is too full for another log segment.
    pub(crate) fn is_full(&self) -> bool {
        self.log.writer().stats().no_space.load(Relaxed)
    }

    /// Returns whether space is too low for a command. Commands that do not grow the data, such as
    /// compactions, have a lower threshold because they can free space.
    pub(crate) fn is_short(&self, grows: bool) -> bool {
        let reserve = if grows {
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
    fn space_is_tight_before_a_snapshot_no_longer_fits() {
        let at = |free| DiskSpace {
            free,
            snapshot: 50,
            least_snapshot: 10,
            allowance: 0,
            segment: 16,
        };
        let known = |free| {
            let space = at(free);
            (space.is_ample(), space.is_tight(), space.fits_snapshot())
        };
        assert_eq!(known(u64::MAX), (true, false, true));
        assert_eq!(known(280), (true, false, true));
        assert_eq!(known(114), (false, false, true));
        assert_eq!(known(113), (false, true, true));
        assert_eq!(known(49), (false, true, false));
    }
}
