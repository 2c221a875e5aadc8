//! System calls that the standard library does not wrap. This is the only unsafe code in the crate.

use std::ffi::{CString, OsStr, c_char, c_int};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Takes an exclusive `flock` on `file`. Fails with `WouldBlock` if another open file description holds it.
///
/// The kernel releases the lock when the last descriptor is closed, even if the process is killed.
pub(crate) fn try_lock_exclusive(file: &File) -> io::Result<()> {
    // SAFETY: flock reads nothing but the descriptor, which `file` keeps open for the call.
    let result = unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_EX | libc::LOCK_NB) };
    if result == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Releases the lock immediately, even if another process shares the descriptor.
pub(crate) fn unlock(file: &File) {
    // SAFETY: flock uses only the descriptor, which `file` keeps open. Unlocking an open file cannot fail.
    unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_UN) };
}

/// Blocks every signal for this thread and those it starts, so that they go to other threads of the process.
pub(crate) fn block_all_signals() {
    // SAFETY: all zeroes is a valid `sigset_t`.
    let mut all: libc::sigset_t = unsafe { std::mem::zeroed() };
    // SAFETY: `all` is writable and is filled before use. A null pointer for the old mask is allowed.
    unsafe {
        libc::sigfillset(&mut all);
        libc::pthread_sigmask(libc::SIG_BLOCK, &all, std::ptr::null_mut());
    }
}

/// Registers `handler` to run in each forked child before `fork` returns.
pub(crate) fn on_fork_in_child(handler: unsafe extern "C" fn()) -> io::Result<()> {
    // SAFETY: `handler` is part of this shared object, and the C library unregisters it when the object is
    // unloaded.
    let result = unsafe { libc::pthread_atfork(None, None, Some(handler)) };
    if result == 0 {
        Ok(())
    } else {
        Err(io::Error::from_raw_os_error(result))
    }
}

/// Kills a process group. `id` must be the pid of a child that leads the group and has not been reaped.
pub(crate) fn kill_group(id: u32) {
    let Ok(id) = libc::pid_t::try_from(id) else {
        return;
    };
    // SAFETY: sending a signal is memory-safe. The pid cannot have been reused, because the child was not
    // reaped.
    unsafe { libc::kill(-id, libc::SIGKILL) };
}

/// Registers a descriptor with the current tokio runtime.
pub(crate) fn registered(fd: Arc<OwnedFd>, interest: Interest) -> io::Result<AsyncFd<Arc<OwnedFd>>> {
    // SAFETY: the descriptor in the `Arc` cannot be replaced or closed, and the `AsyncFd` keeps the `Arc`
    // while it is registered.
    Ok(unsafe { AsyncFd::register_with_interest(fd, interest) }?)
}

/// Makes standard error refer to `file`.
pub(crate) fn redirect_stderr(file: &File) -> io::Result<()> {
    // SAFETY: `file` is open, and the call replaces standard error atomically, so that stays open too.
    match unsafe { libc::dup2(file.as_raw_fd(), libc::STDERR_FILENO) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

/// Closes a raw descriptor. Only for a forked child, in which the owner of the descriptor never runs again.
pub(crate) fn close(fd: RawFd) {
    // SAFETY: `close` is memory-safe for any number, and the caller ensures that the descriptor is no longer
    // used.
    unsafe { libc::close(fd) };
}

/// Returns the path to which a listening or accepted unix socket is bound, or `None` for any other
/// descriptor.
pub(crate) fn bound_path(socket: RawFd) -> Option<PathBuf> {
    // SAFETY: all zeroes is a valid `sockaddr_un`.
    let mut address: libc::sockaddr_un = unsafe { std::mem::zeroed() };
    let mut length = size_of::<libc::sockaddr_un>() as libc::socklen_t;
    // SAFETY: `address` is writable for `length` bytes. An invalid descriptor only causes an error.
    let result = unsafe { libc::getsockname(socket, (&raw mut address).cast(), &raw mut length) };
    if result != 0 || address.sun_family != libc::AF_UNIX as libc::sa_family_t {
        return None;
    }
    let path: Vec<u8> = address
        .sun_path
        .iter()
        .map(|&c| c as u8)
        .take_while(|&byte| byte != 0)
        .collect();
    (!path.is_empty()).then(|| OsStr::from_bytes(&path).into())
}

/// Returns the supplementary groups that the peer of a unix socket had when it connected.
pub(crate) fn peer_groups(socket: BorrowedFd<'_>) -> io::Result<Vec<u32>> {
    let mut groups = vec![0_u32; 32];
    loop {
        let mut bytes = size_of_val(&groups[..]) as libc::socklen_t;
        // SAFETY: `groups` is writable for `bytes` bytes.
        let result = unsafe {
            libc::getsockopt(
                socket.as_raw_fd(),
                libc::SOL_SOCKET,
                libc::SO_PEERGROUPS,
                groups.as_mut_ptr().cast(),
                &raw mut bytes,
            )
        };
        let error = (result != 0).then(io::Error::last_os_error);
        // If the buffer was too small, the kernel has stored the size that it needs.
        groups.resize(bytes as usize / size_of::<u32>(), 0);
        match error {
            None => return Ok(groups),
            Some(error) if error.raw_os_error() == Some(libc::ERANGE) => {}
            Some(error) => return Err(error),
        }
    }
}

/// Returns the id of a unix user.
pub(crate) fn user_id(name: &str) -> Option<u32> {
    look_up(name, libc::getpwnam_r, |user| user.pw_uid)
}

/// Returns the id of a unix group.
pub(crate) fn group_id(name: &str) -> Option<u32> {
    look_up(name, libc::getgrnam_r, |group| group.gr_gid)
}

type LookUp<T> = unsafe extern "C" fn(*const c_char, *mut T, *mut c_char, usize, *mut *mut T) -> c_int;

fn look_up<T>(name: &str, function: LookUp<T>, id: impl FnOnce(&T) -> u32) -> Option<u32> {
    let name = CString::new(name).ok()?;
    // The entry of a group lists all its members.
    let mut strings: Vec<c_char> = vec![0; 4 << 20];
    let (mut entry, mut found) = (std::mem::MaybeUninit::uninit(), std::ptr::null_mut());
    // SAFETY: all pointers are valid for their sizes. Afterwards `found` is null or points to the filled entry.
    unsafe {
        function(
            name.as_ptr(),
            entry.as_mut_ptr(),
            strings.as_mut_ptr(),
            strings.len(),
            &raw mut found,
        );
        found.as_ref().map(id)
    }
}

/// Returns the soft limit on open files.
pub(crate) fn max_open_files() -> u64 {
    open_files_limit().map_or(0, |limit| limit.rlim_cur)
}

fn open_files_limit() -> io::Result<libc::rlimit> {
    let mut limit = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: `limit` is writable for the call.
    match unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } {
        0 => Ok(limit),
        _ => Err(io::Error::last_os_error()),
    }
}

fn limit_open_files(limit: libc::rlimit) -> io::Result<()> {
    // SAFETY: `limit` is readable for the call. This is a system call and nothing else, so a forked child may
    // make it too.
    match unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Raises the soft limit on open files to the hard limit, and returns the previous value.
pub(crate) fn raise_max_open_files() -> io::Result<u64> {
    let limit = open_files_limit()?;
    limit_open_files(libc::rlimit {
        rlim_cur: limit.rlim_max,
        ..limit
    })?;
    Ok(limit.rlim_cur)
}

/// Sets the soft limit on open files for the process that `command` starts.
pub(crate) fn limit_open_files_of(command: &mut std::process::Command, soft: u64) {
    let limit = move || {
        let limit = open_files_limit()?;
        limit_open_files(libc::rlimit {
            rlim_cur: soft,
            ..limit
        })
    };
    // SAFETY: the closure only makes two system calls. It neither allocates nor locks, so it is safe after a
    // fork.
    unsafe { command.pre_exec(limit) };
}

/// Returns the clock ticks per second and the page size, which are the units of `/proc/self/stat`.
pub(crate) fn clock_ticks_and_page_bytes() -> (f64, u64) {
    // SAFETY: sysconf takes no pointers.
    let (ticks, page) = unsafe {
        (
            libc::sysconf(libc::_SC_CLK_TCK),
            libc::sysconf(libc::_SC_PAGESIZE),
        )
    };
    (ticks.max(1) as f64, page.max(0) as u64)
}

/// Returns the free pages of the heap to the system. By itself, glibc returns only those at the end of a heap.
pub(crate) fn release_free_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: malloc_trim takes no pointers and is thread-safe.
    unsafe {
        libc::malloc_trim(0);
    }
}
