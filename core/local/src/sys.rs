//! System calls.

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::atomic::AtomicU64;

/// Returns a monotonic time in milliseconds. It is only as precise as the scheduler's tick, but several times
/// cheaper than `Instant::now`, which matters because every read needs it.
#[inline]
pub(crate) fn coarse_now_ms() -> u64 {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is valid for writing. The call fails only for an unknown clock.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC_COARSE, &mut time) };
    time.tv_sec as u64 * 1_000 + time.tv_nsec as u64 / 1_000_000
}

/// Maps zeroed words that this process shares with the children that it forks later. They are never unmapped.
pub fn shared_words(count: usize) -> Option<&'static [AtomicU64]> {
    let (access, flags) = (
        libc::PROT_READ | libc::PROT_WRITE,
        libc::MAP_SHARED | libc::MAP_ANONYMOUS,
    );
    // SAFETY: a new anonymous mapping replaces no memory. It is aligned, and zero is a valid atomic.
    unsafe {
        let start = libc::mmap(
            std::ptr::null_mut(),
            count * size_of::<AtomicU64>(),
            access,
            flags,
            -1,
            0,
        );
        (start != libc::MAP_FAILED).then(|| std::slice::from_raw_parts(start.cast(), count))
    }
}

/// Returns whether a process has the stream socket open, even a frozen one. A datagram socket finds that out without
/// blocking, and without filling the server's backlog.
pub(crate) fn is_bound(socket: &Path) -> bool {
    probe(socket) == Some(libc::EPROTOTYPE)
}

/// Like [`is_bound`], but also true if this process may not use the socket.
pub(crate) fn is_bound_or_denied(socket: &Path) -> bool {
    matches!(probe(socket), Some(libc::EPROTOTYPE | libc::EACCES))
}

fn probe(socket: &Path) -> Option<i32> {
    UnixDatagram::unbound()
        .ok()?
        .connect(socket)
        .err()?
        .raw_os_error()
}
