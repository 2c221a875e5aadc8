//! Skips revisions in a store that was restored from a backup.
//!
//! The lost store went on after the backup, and clients have seen its later revisions. The restored one must not use
//! those numbers again for other writes.

use thiserror::Error;

use crate::log::Log;
use crate::store::Store;

/// The number of revisions to skip if the last revision of the lost store is unknown.
pub const REVISION_BUMP: u64 = 1_000_000_000;
/// The highest revision after a bump. It leaves room for later revisions, even with the offset that turns a revision
/// into ZooKeeper's transaction id (zxid).
const MAX_BUMPED_REVISION: i64 = 1 << 60;

/// The revision would become too high.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the revision would exceed {MAX_BUMPED_REVISION}")]
pub struct BumpTooLarge;

impl Store {
    /// Raises the revision by `amount` and compacts the store at the new revision, so that a watch that resumes
    /// at a skipped revision fails. The keys keep their revisions, and the change log stays. An amount of 0
    /// changes nothing. This is not a command, so the store must not be in use yet.
    ///
    /// # Errors
    /// [`BumpTooLarge`]. The store is then unchanged.
    pub fn bump_revision(&mut self, amount: u64) -> Result<(), BumpTooLarge> {
        if amount == 0 {
            return Ok(());
        }
        let state = &mut self.state;
        let revision = state.revision.checked_add_unsigned(amount);
        state.revision = revision
            .filter(|revision| *revision <= MAX_BUMPED_REVISION)
            .ok_or(BumpTooLarge)?;
        if state.next_seq() == 1 {
            // The store was never written, so no record has a sequence number. A snapshot with a revision above 1 loads
            // only if one was used, so skip the first number.
            state.log = Log::starting_at(2);
        }
        let compacted = state.compact(state.revision);
        compacted.expect("the new revision is current and not yet compacted");
        Ok(())
    }
}
