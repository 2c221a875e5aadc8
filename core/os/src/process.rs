//! Forks and signals.

use std::io;
use std::os::fd::RawFd;

/// Registers `handler` to run in each forked child before `fork` returns. It must be async-signal-safe.
pub fn on_fork_in_child(handler: extern "C" fn()) -> io::Result<()> {
    // SAFETY: `handler` is in this shared object, and libc unregisters it when the object is unloaded.
    match unsafe { libc::pthread_atfork(None, None, Some(handler)) } {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(error)),
    }
}

/// Closes a raw descriptor. Only for a forked child, in which the owner of the descriptor never uses it again.
pub fn close(fd: RawFd) {
    // SAFETY: `close` is memory-safe for any number, and the caller ensures that the descriptor is no longer used.
    unsafe { libc::close(fd) };
}

/// Blocks every signal in this thread and those that it starts, and returns the previous mask.
pub fn block_all_signals() -> libc::sigset_t {
    // SAFETY: both sets consist of integers, and are writable.
    unsafe {
        let (mut all, mut previous) = (std::mem::zeroed(), std::mem::zeroed());
        libc::sigfillset(&mut all);
        libc::pthread_sigmask(libc::SIG_SETMASK, &all, &mut previous);
        previous
    }
}

/// Returns the unit of the times in `/proc`.
pub fn clock_ticks_per_sec() -> u64 {
    // SAFETY: the call takes no pointers.
    unsafe { libc::sysconf(libc::_SC_CLK_TCK) }.max(1).unsigned_abs()
}
