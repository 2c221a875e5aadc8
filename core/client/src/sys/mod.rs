//! Safe wrappers for system calls that `std` lacks. All unsafe code of this crate is in this module.

mod accounts;
mod daemon;
mod fork_local;
mod inherited;
mod library;
mod poll;
mod process;

pub(crate) use accounts::{group_name, has_access_list, user_name};
pub(crate) use daemon::Starter;
pub(crate) use fork_local::ForkLocal;
pub(crate) use library::current_object_path;
pub(crate) use poll::{Epoll, Event, Timer, is_readable};
pub(crate) use process::{User, on_fork_in_child, other_owner, with_fs_user, with_signals_blocked};

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::path::Path;

use crate::fork::Identity;

pub(crate) fn effective_user_id() -> u32 {
    // SAFETY: the call has no arguments and cannot fail.
    unsafe { libc::geteuid() }
}

/// Returns the effective group id, followed by the supplementary ones.
pub(crate) fn group_ids() -> Vec<u32> {
    // SAFETY: the first call only counts, and the second one writes at most `count` ids.
    unsafe {
        let count = libc::getgroups(0, std::ptr::null_mut()).max(0);
        let mut groups = vec![libc::getegid(); count as usize + 1];
        libc::getgroups(count, groups[1..].as_mut_ptr());
        groups
    }
}

/// Closes a raw descriptor, which the caller must own.
pub(crate) fn close(fd: RawFd) {
    // SAFETY: closing is memory-safe for any number; callers own what they close.
    unsafe { libc::close(fd) };
}

/// Shuts a socket down in both directions. This affects all of its descriptors.
pub(crate) fn shut_down(fd: BorrowedFd<'_>) {
    // SAFETY: `fd` is open; anything but a connected socket fails with an error code.
    unsafe { libc::shutdown(fd.as_raw_fd(), libc::SHUT_RDWR) };
}

/// An exclusive `flock`, released when the owning process drops it. Closing the file would not be enough,
/// because a forked child may still have it open.
pub(crate) struct FileLock<'a> {
    file: &'a File,
    owner: Identity,
}

impl FileLock<'_> {
    /// Acquires the lock without blocking. Returns `None` if another process holds it.
    pub fn try_take(file: &File) -> io::Result<Option<FileLock<'_>>> {
        // SAFETY: `file` is open.
        match check(unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_EX | libc::LOCK_NB) }) {
            Ok(_) => Ok(Some(FileLock {
                file,
                owner: Identity::current(),
            })),
            Err(error) if error.raw_os_error() == Some(libc::EWOULDBLOCK) => Ok(None),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl Drop for FileLock<'_> {
    fn drop(&mut self) {
        if self.owner == Identity::current() {
            // SAFETY: `file` is open.
            unsafe { libc::flock(self.file.as_raw_fd(), libc::LOCK_UN) };
        }
    }
}

/// Returns the space available to unprivileged users on the file system of `path`.
pub(crate) fn free_bytes(path: &Path) -> io::Result<u64> {
    let path = std::ffi::CString::new(std::os::unix::ffi::OsStrExt::as_bytes(path.as_os_str()))?;
    // SAFETY: all zeroes is a valid `statvfs`.
    let mut found: libc::statvfs = unsafe { std::mem::zeroed() };
    // SAFETY: `path` ends with a NUL and `found` is writable.
    check(unsafe { libc::statvfs(path.as_ptr(), &mut found) })?;
    Ok(found.f_bavail.saturating_mul(found.f_frsize))
}

/// Returns whether this process may create entries in `dir`, or create `dir` itself if that is missing.
pub(crate) fn may_create_in(dir: &Path) -> bool {
    let existing = dir.ancestors().find(|dir| dir.exists());
    let path = existing.map(|dir| std::ffi::CString::new(dir.as_os_str().as_encoded_bytes()));
    let Some(Ok(path)) = path else {
        return false;
    };
    let rights = libc::W_OK | libc::X_OK;
    // SAFETY: `path` ends with a NUL.
    unsafe { libc::faccessat(libc::AT_FDCWD, path.as_ptr(), rights, libc::AT_EACCESS) == 0 }
}

fn check(result: libc::c_int) -> io::Result<libc::c_int> {
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(result)
    }
}

fn owned(result: libc::c_int) -> io::Result<OwnedFd> {
    let fd = check(result)?;
    // SAFETY: the call that succeeded handed over a new descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}
