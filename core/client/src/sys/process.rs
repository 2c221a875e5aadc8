//! Forks, signals and users.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::ptr;

/// Registers `handler` to run in every forked child. It must be async-signal-safe.
pub(crate) fn on_fork_in_child(handler: extern "C" fn()) -> io::Result<()> {
    // SAFETY: `handler` is in this shared object, and libc unregisters it when the object is unloaded.
    let result = unsafe { libc::pthread_atfork(None, None, Some(coerce(handler))) };
    if result == 0 {
        Ok(())
    } else {
        Err(io::Error::from_raw_os_error(result))
    }
}

fn coerce(handler: extern "C" fn()) -> unsafe extern "C" fn() {
    handler
}

/// Blocks every signal in this thread, and returns the previous mask.
pub(super) fn block_all_signals() -> libc::sigset_t {
    // SAFETY: both sets consist of integers, and are writable.
    unsafe {
        let (mut all, mut previous) = (std::mem::zeroed(), std::mem::zeroed());
        libc::sigfillset(&mut all);
        libc::pthread_sigmask(libc::SIG_SETMASK, &all, &mut previous);
        previous
    }
}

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
    (super::effective_user_id() == 0 && found.uid() != 0).then_some(User {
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
