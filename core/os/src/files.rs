//! File locks and free space.

use std::fs::File;
use std::io;

use rustix::fs::{FlockOperation, StatVfs, flock};
use rustix::io::{Errno, retry_on_intr};

/// Takes an exclusive `flock` without blocking. Returns false if another open file description holds it.
///
/// The kernel releases the lock when the last descriptor is closed, even if the process is killed.
pub fn try_lock(file: &File) -> io::Result<bool> {
    match retry_on_intr(|| flock(file, FlockOperation::NonBlockingLockExclusive)) {
        Err(Errno::WOULDBLOCK) => Ok(false),
        locked => Ok(locked.map(|()| true)?),
    }
}

/// Releases a lock immediately. Closing the file is not enough while a forked child has the descriptor.
pub fn unlock(file: &File) {
    // Unlocking an open file cannot fail.
    let _ = flock(file, FlockOperation::Unlock);
}

/// Returns the bytes that an ordinary user can still write to a file system, or `None` if it has no limit.
pub fn free_bytes(system: &StatVfs) -> Option<u64> {
    // A tmpfs without a size limit reports zero blocks.
    (system.f_blocks > 0).then(|| system.f_bavail.saturating_mul(system.f_frsize))
}

/// Returns whether an error means that the disk is full or the user's quota is exceeded.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}
