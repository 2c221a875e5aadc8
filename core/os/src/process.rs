//! Notices forks, blocks signals, and reads facts about other processes from `/proc`.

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

/// Returns the unit of the times in `/proc`.
pub fn clock_ticks_per_sec() -> u64 {
    // SAFETY: the call takes no pointers.
    unsafe { libc::sysconf(libc::_SC_CLK_TCK) }.max(1).unsigned_abs()
}

/// Returns the parent of a process that has not ended, or 0 if that is outside this namespace.
pub fn parent_process(id: u32) -> Option<u32> {
    const PARENT_FIELD: usize = 4;
    read_stat_field(id, PARENT_FIELD)
}

/// Returns a process and its ancestors, the nearest first. The last id is 0 if the walk reaches the top of this PID
/// namespace.
pub fn process_and_ancestors(process: u32) -> impl Iterator<Item = u32> {
    std::iter::successors(Some(process), |child| parent_process(*child))
}

/// Returns whether a signal is in one of the signal masks in `/proc/PID/status`. `mask` is the label of the line, such
/// as `SigIgn:` for the ignored signals.
pub fn is_signal_in_mask(process: u32, mask: &str, signal: libc::c_int) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let bits = status
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix(mask)?.trim(), 16).ok());
    // The mask is hexadecimal, and its lowest bit stands for signal 1.
    (bits.unwrap_or(0) >> (signal - 1)) & 1 == 1
}

/// Returns when a process that has not ended was started, in [ticks](clock_ticks_per_sec) since the boot.
pub fn process_start_ticks(id: u32) -> Option<u64> {
    const START_TIME_FIELD: usize = 22;
    read_stat_field(id, START_TIME_FIELD)
}

/// Returns a field of a process's `stat` file, unless the process has ended. They are numbered as in proc_pid_stat(5).
fn read_stat_field<T: std::str::FromStr>(id: u32, number: usize) -> Option<T> {
    let stat = std::fs::read(format!("/proc/{id}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The command's name may contain spaces, so counting starts behind it, at field 3.
    let (_, after_name) = stat.rsplit_once(") ")?;
    let mut fields = after_name.split(' ');
    let is_zombie = fields.next()? == "Z";
    if is_zombie {
        return None;
    }
    // The state was field 3, so the iterator is now at field 4.
    fields.nth(number - 4)?.parse().ok()
}
