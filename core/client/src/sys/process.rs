//! Forks, signals and detached processes.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::ptr;

use super::check;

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

/// Blocks every signal in this thread, so that the program's own handlers run on its own threads.
pub(crate) fn block_all_signals() {
    // SAFETY: `set` is filled before it is read.
    unsafe {
        let mut set = std::mem::zeroed();
        libc::sigfillset(&mut set);
        libc::pthread_sigmask(libc::SIG_SETMASK, &set, ptr::null_mut());
    }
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

/// Makes `command` start a daemon: the process is reparented, has a new session and inherits only descriptors
/// 0 to 2. Its signals, umask and resource limits are reset. Passing a `user` to run as requires root.
pub(crate) fn detach_before_exec(command: &mut Command, user: Option<User>) {
    // SAFETY: `detach` makes nothing but async-signal-safe calls and allocates nothing.
    unsafe { command.pre_exec(move || detach(user)) };
}

fn detach(user: Option<User>) -> io::Result<()> {
    // SAFETY: runs in a forked child before exec. Every call is async-signal-safe and gets valid arguments.
    unsafe {
        check(libc::setsid())?;
        // The first child exits here. `Command::spawn` keeps waiting until the second one calls exec.
        if check(libc::fork())? != 0 {
            libc::_exit(0);
        }
        for signal in 1..=64 {
            libc::signal(signal, libc::SIG_DFL);
        }
        let mut none = std::mem::zeroed();
        libc::sigemptyset(&mut none);
        libc::pthread_sigmask(libc::SIG_SETMASK, &none, ptr::null_mut());
        libc::umask(0o027);
        close_all_at_exec();
    }
    raise_limits();
    if let Some(user) = user {
        become_user(user)?;
    }
    Ok(())
}

/// Lifts inherited limits on CPU time, memory and file size. Limits meant for a short job would kill the
/// long-running server.
fn raise_limits() {
    for resource in [
        libc::RLIMIT_CPU,
        libc::RLIMIT_FSIZE,
        libc::RLIMIT_DATA,
        libc::RLIMIT_AS,
    ] {
        let mut limit = libc::rlimit {
            rlim_cur: libc::RLIM_INFINITY,
            rlim_max: libc::RLIM_INFINITY,
        };
        // SAFETY: `limit` is valid for each call. Only root may raise the hard limit; others raise the soft
        // limit to it.
        unsafe {
            if libc::setrlimit(resource, &limit) != 0 && libc::getrlimit(resource, &raw mut limit) == 0 {
                limit.rlim_cur = limit.rlim_max;
                libc::setrlimit(resource, &limit);
            }
        }
    }
}

/// Switches from root to `user`, dropping root's groups, session keyring and protection from the OOM killer.
fn become_user(user: User) -> io::Result<()> {
    const KEYCTL_JOIN_SESSION_KEYRING: libc::c_long = 1;
    drop_oom_protection();
    // SAFETY: the arguments are integers and null pointers. The groups are set first, because that requires
    // root. A container may forbid `keyctl`, in which case it has no keyring.
    unsafe {
        check(libc::setgroups(0, ptr::null()))?;
        check(libc::setgid(user.group))?;
        check(libc::setuid(user.id))?;
        libc::syscall(
            libc::SYS_keyctl,
            KEYCTL_JOIN_SESSION_KEYRING,
            ptr::null::<libc::c_char>(),
        );
    }
    Ok(())
}

/// Resets a negative `oom_score_adj`. Errors are ignored, because they must not prevent the start.
fn drop_oom_protection() {
    let mut first = 0_u8;
    // SAFETY: a valid path, a local byte to read into, and a constant to write.
    unsafe {
        let file = libc::open(
            c"/proc/self/oom_score_adj".as_ptr(),
            libc::O_RDWR | libc::O_CLOEXEC,
        );
        if file < 0 {
            return;
        }
        if libc::read(file, (&raw mut first).cast(), 1) == 1 && first == b'-' {
            libc::pwrite(file, b"0".as_ptr().cast(), 1, 0);
        }
        libc::close(file);
    }
}

/// Marks every descriptor from 3 on as closed at exec. They stay open until then: one of them reports a
/// failed exec to the parent.
fn close_all_at_exec() {
    // SAFETY: takes no pointers.
    let result = unsafe { libc::syscall(libc::SYS_close_range, 3u32, u32::MAX, libc::CLOSE_RANGE_CLOEXEC) };
    if result == 0 {
        return;
    }
    // Fallback for kernels before 5.11.
    // SAFETY: `sysconf` accepts any name.
    let open_max = unsafe { libc::sysconf(libc::_SC_OPEN_MAX) };
    for fd in 3..open_max.clamp(256, 1 << 20) as libc::c_int {
        // SAFETY: fails with EBADF where nothing is open.
        unsafe { libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
}
