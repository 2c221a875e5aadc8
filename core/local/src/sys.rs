//! System calls.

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
