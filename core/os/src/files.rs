//! File locks, atomic writes and free space.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use rustix::fs::{FlockOperation, StatVfs, flock};
use rustix::io::{Errno, retry_on_intr};

/// Writes and syncs `PATH.new`, and renames it to `path`. It does not sync the directory.
pub fn replace_file(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    // A leftover could have a wider mode. If it cannot be removed, creating the file fails.
    let _ = std::fs::remove_file(&new);
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&new)?;
    file.write_all(content)?;
    file.sync_all()?;
    std::fs::rename(&new, path)
}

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
