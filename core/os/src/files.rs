//! Small helpers for files: locks on whole files and on single bytes, free space, and a place for temporary files.
//!
//! Both kinds of lock belong to an *open file description*: the result of one `open`, which duplicated descriptors and
//! forked children share. The locks on bytes are Linux's OFD locks; see fcntl(2).

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use rustix::fs::{FlockOperation, StatVfs, flock};
use rustix::io::{Errno, retry_on_intr};

/// Opens a file for reading. If another user has put a FIFO in its place, this does not wait for a writer.
pub fn open_nonblocking(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(path)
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

/// The lock of an open file description on one byte.
#[derive(Clone, Copy, Debug)]
pub enum ByteLock {
    /// Unlocks the byte.
    None = libc::F_UNLCK as isize,
    /// Needs a file that is open for reading.
    Shared = libc::F_RDLCK as isize,
    /// Needs a file that is open for writing. So, unlike with `flock`, a user who may only read the file cannot take
    /// it.
    Exclusive = libc::F_WRLCK as isize,
}

/// Sets a lock without blocking. It lasts until the last descriptor and mapping of the description are closed.
pub fn set_byte_lock(file: impl AsFd, kind: ByteLock, offset: u64) -> io::Result<()> {
    fcntl_lock(file, libc::F_OFD_SETLK, kind, offset, 1).map(drop)
}

/// Returns whether another open file description has locked the byte. Every kind of lock counts, because the call asks
/// the kernel for a conflict with an exclusive one.
pub fn is_byte_locked(file: &File, offset: u64) -> io::Result<bool> {
    fcntl_lock(file, libc::F_OFD_GETLK, ByteLock::Exclusive, offset, 1)
        .map(|lock| lock.l_type != libc::F_UNLCK as libc::c_short)
}

/// Returns the parts of `range` that other open file descriptions have locked, and fails beyond `limit` locks.
///
/// Of overlapping locks, only one may be reported. The cost grows with the square of the number of locks.
pub fn locked_ranges(file: &File, range: Range<u64>, limit: usize) -> io::Result<Vec<Range<u64>>> {
    // The kernel names only one lock in a range, so the parts on both sides of it are searched again.
    let mut found = Vec::new();
    let mut unsearched = vec![range];
    while let Some(part) = unsearched.pop() {
        if part.is_empty() {
            continue;
        }
        let lock = fcntl_lock(
            file,
            libc::F_OFD_GETLK,
            ByteLock::Exclusive,
            part.start,
            part.end - part.start,
        )?;
        if lock.l_type == libc::F_UNLCK as libc::c_short {
            continue;
        }
        if found.len() == limit {
            return Err(io::Error::other(format!("it has more than {limit} locks")));
        }

        // A length of 0 means that the lock has no end.
        let start = lock.l_start.cast_unsigned();
        let end = if lock.l_len == 0 {
            part.end
        } else {
            start + lock.l_len.cast_unsigned()
        };
        found.push(start.max(part.start)..end.min(part.end));
        unsearched.extend([part.start..start, end..part.end]);
    }
    Ok(found)
}

/// Calls `fcntl` with a lock command for `length` bytes. After `F_OFD_GETLK`, the result describes a conflicting lock,
/// or has the type `F_UNLCK` if there is none.
fn fcntl_lock(
    file: impl AsFd,
    command: i32,
    kind: ByteLock,
    offset: u64,
    length: u64,
) -> io::Result<libc::flock> {
    let mut lock = libc::flock {
        l_type: kind as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: offset.cast_signed(),
        l_len: length.cast_signed(),
        l_pid: 0,
    };
    // SAFETY: the descriptor is open, and both commands take a writable `flock`.
    match unsafe { libc::fcntl(file.as_fd().as_raw_fd(), command, &raw mut lock) } {
        0 => Ok(lock),
        _ => Err(io::Error::last_os_error()),
    }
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

/// Returns the directory for temporary files. A container with a read-only root may have only shared memory.
pub fn scratch_dir() -> std::path::PathBuf {
    let usual = std::env::temp_dir();
    let is_usable = std::env::var_os("TMPDIR").is_some()
        || rustix::fs::access(&usual, rustix::fs::Access::WRITE_OK).is_ok();
    if is_usable { usual } else { "/dev/shm".into() }
}
