//! Safe wrappers for system calls that `std` lacks. All unsafe code of this crate is in this module.

mod daemon;
mod fork_local;
mod inherited;
mod library;
mod poll;
mod process;
mod stack;

pub(crate) use daemon::Starter;
pub use daemon::start_in_background;
pub use fork_local::ForkLocal;
pub(crate) use library::current_object_path;
pub use poll::Timer;
pub(crate) use poll::ready;
pub(crate) use process::{User, host_name, other_owner, with_fs_user, with_signals_blocked};
pub use stack::on_spare_stack;

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::process::{Gid, getegid, getgroups};

use crate::error::{Error, ErrorKind, Result};
use crate::fork::Identity;

/// Returns the effective group id, followed by the supplementary ones.
pub(crate) fn group_ids() -> Vec<u32> {
    let groups = [vec![getegid()], getgroups().unwrap_or_default()].concat();
    groups.into_iter().map(Gid::as_raw).collect()
}

/// Returns the name of a user, or its id if it has none.
pub(crate) fn user_name(id: u32) -> String {
    cfgstore_os::User::with_id(id).map_or_else(|| id.to_string(), |user| user.name)
}

/// Returns whether a file has an access control list. This needs no permission for the file itself.
pub(crate) fn has_access_list(path: &Path) -> bool {
    rustix::fs::getxattr_query(path, "system.posix_acl_access").is_ok_and(|size| size > 0)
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
        Ok(cfgstore_os::try_lock(file)?.then(|| FileLock {
            file,
            owner: Identity::current(),
        }))
    }
}

impl Drop for FileLock<'_> {
    fn drop(&mut self) {
        if self.owner == Identity::current() {
            cfgstore_os::unlock(self.file);
        }
    }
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

/// Returns a number from the kernel, so forked processes get different ones.
pub(crate) fn random() -> Result<u64> {
    getrandom::u64().map_err(|error| {
        let message = format!("cannot get a random number from the system: {error}");
        Error::new(ErrorKind::Internal, message)
    })
}
