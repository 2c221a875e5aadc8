//! Operating system helpers. All unsafe code of this program is in this module.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// Syncs the directory that contains `path`, which makes the file's name durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// Sends a signal to a process that this one has started and not yet waited for.
pub fn send_signal(process: u32, signal: libc::c_int) {
    if let Ok(process) = libc::pid_t::try_from(process) {
        // SAFETY: the call takes no pointers. The child has not been reaped, so its id cannot have been
        // reused.
        unsafe { libc::kill(process, signal) };
    }
}

/// Sends SIGTERM to one process. It is no error if that has already exited.
pub fn terminate(process: u32) -> io::Result<()> {
    let process = libc::pid_t::try_from(process).ok().filter(|id| *id > 0);
    let process = process.ok_or(io::ErrorKind::InvalidInput)?;
    // SAFETY: the call takes no pointers.
    if unsafe { libc::kill(process, libc::SIGTERM) } == 0 {
        return Ok(());
    }
    match io::Error::last_os_error() {
        error if error.raw_os_error() == Some(libc::ESRCH) => Ok(()),
        error => Err(error),
    }
}

/// Returns the unit of the times in `/proc`.
pub fn clock_ticks_per_sec() -> u64 {
    // SAFETY: the call takes no pointers.
    unsafe { libc::sysconf(libc::_SC_CLK_TCK) }.max(1).unsigned_abs()
}

/// Makes the child receive SIGTERM when this process dies, so that it does not keep running without the lock.
pub fn terminate_with_parent(command: &mut Command) {
    let set_signal = || {
        // SAFETY: the call takes no pointers and is async-signal-safe.
        match unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGTERM) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    };
    // SAFETY: `set_signal` makes one async-signal-safe call and allocates nothing.
    unsafe { command.pre_exec(set_signal) };
}

/// Acquires an exclusive `flock` without blocking. Returns false if another process holds it.
pub fn try_lock_exclusive(file: &File) -> io::Result<bool> {
    // SAFETY: `file` is open.
    if unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_EX | libc::LOCK_NB) } == 0 {
        return Ok(true);
    }
    match io::Error::last_os_error() {
        error if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
        error => Err(error),
    }
}

/// Runs `read` while the terminal on standard input shows only the line breaks of what is typed.
pub fn without_echo<T>(read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let check = |result| match result {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    };
    let mut saved = std::mem::MaybeUninit::<libc::termios>::zeroed();
    // SAFETY: the pointer is valid, and the struct consists of integers.
    let saved = unsafe {
        check(libc::tcgetattr(libc::STDIN_FILENO, saved.as_mut_ptr()))?;
        saved.assume_init()
    };
    // SAFETY: the call only reads the struct.
    let set =
        |mode: &libc::termios| check(unsafe { libc::tcsetattr(libc::STDIN_FILENO, libc::TCSANOW, mode) });
    let mut silent = saved;
    silent.c_lflag = (saved.c_lflag & !libc::ECHO) | libc::ECHONL;
    set(&silent)?;
    let result = read();
    set(&saved).and(result)
}
