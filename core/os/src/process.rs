//! Notices forks, and blocks signals.

use std::io;
use std::os::fd::RawFd;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// Registers `handler` to run in each forked child before `fork` returns. It must be async-signal-safe.
pub fn on_fork_in_child(handler: extern "C" fn()) -> io::Result<()> {
    // SAFETY: `handler` is in this shared object, and libc unregisters it when the object is unloaded.
    match unsafe { libc::pthread_atfork(None, None, Some(handler)) } {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(error)),
    }
}

/// A counter that each forked child increments in its own copy.
static FORK_COUNT: AtomicU32 = AtomicU32::new(0);

/// Makes [`fork_count`] differ between this process and its future children.
pub fn start_counting_forks() {
    extern "C" fn in_child() {
        FORK_COUNT.fetch_add(1, Ordering::Relaxed);
    }
    // This is a plain flag and no `Once`, whose lock a forked child could inherit while it is held. Two threads may
    // therefore both register the handler, which does no harm.
    static IS_COUNTING: AtomicBool = AtomicBool::new(false);
    if !IS_COUNTING.load(Ordering::Acquire) && on_fork_in_child(in_child).is_ok() {
        IS_COUNTING.store(true, Ordering::Release);
    }
}

/// Returns a number that changes in a forked child, once [`start_counting_forks`] has been called. Unlike the process
/// id, it costs no system call.
#[inline]
pub fn fork_count() -> u32 {
    FORK_COUNT.load(Ordering::Relaxed)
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
        let mut all = std::mem::zeroed();
        let mut previous = std::mem::zeroed();
        libc::sigfillset(&mut all);
        libc::pthread_sigmask(libc::SIG_SETMASK, &all, &mut previous);
        previous
    }
}
