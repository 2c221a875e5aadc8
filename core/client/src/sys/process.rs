//! Signals, users and the host's name.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::ptr;

use cfgstore_os::{block_all_signals, effective_user_id};

/// Runs `body` while this thread blocks every signal. A thread that `body` starts inherits that mask.
pub(crate) fn with_signals_blocked<T>(body: impl FnOnce() -> T) -> T {
    struct Restore(libc::sigset_t);
    impl Drop for Restore {
        fn drop(&mut self) {
            // SAFETY: the set is readable, and the old mask is not asked for.
            unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &self.0, ptr::null_mut()) };
        }
    }
    let _restore = Restore(block_all_signals());
    body()
}

/// Returns the name of this machine or container, or an empty string. It works without `/proc`, as in a chroot.
pub(crate) fn host_name() -> String {
    let mut buffer = [0u8; 256];
    // SAFETY: the buffer is writable for the given length.
    unsafe { libc::gethostname(buffer.as_mut_ptr().cast(), buffer.len()) };
    let name = buffer.split(|&byte| byte == 0).next().unwrap_or_default();
    String::from_utf8_lossy(name).into_owned()
}

/// A user id and group id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct User {
    pub id: u32,
    pub group: u32,
}

/// Returns the owner of `dir` if this process runs as root and the owner is another user. If `dir` does not
/// exist, its nearest existing ancestor is used.
pub(crate) fn other_owner(dir: &Path) -> Option<User> {
    let found = dir.ancestors().find_map(|dir| dir.metadata().ok())?;
    (effective_user_id() == 0 && found.uid() != 0).then_some(User {
        id: found.uid(),
        group: found.gid(),
    })
}

/// Runs `body` with the file system user and group ids of `user`. Only this thread is affected.
pub(crate) fn with_fs_user<T>(user: Option<User>, body: impl FnOnce() -> T) -> T {
    struct Restore {
        user: u32,
        group: u32,
    }
    impl Drop for Restore {
        fn drop(&mut self) {
            // SAFETY: the calls take no pointers.
            unsafe {
                libc::setfsuid(self.user);
                libc::setfsgid(self.group);
            }
        }
    }
    let _restore = user.map(|user| {
        // SAFETY: the calls take no pointers. The group is set first, while the thread still has root's
        // privileges.
        unsafe {
            let group = libc::setfsgid(user.group).cast_unsigned();
            Restore {
                user: libc::setfsuid(user.id).cast_unsigned(),
                group,
            }
        }
    });
    body()
}
