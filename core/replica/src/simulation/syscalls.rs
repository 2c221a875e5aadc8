//! Replaces libc's time and random number functions in the test binary. A simulating thread gets simulated
//! values, and all other threads call the kernel.
//!
//! The code under test therefore needs no clock abstraction. The seed also determines the randomness in
//! libraries, such as hash map order, `select!` branches and election timeouts.

use std::cell::Cell;

use super::clock;

thread_local! {
    /// State of the random number generator on a simulating thread.
    static RANDOM: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Derives all further randomness on this thread from `seed`.
pub(super) fn seed(seed: u64) {
    RANDOM.set(Some(seed));
}

/// Returns the next number (SplitMix64), on a thread that simulates.
fn random() -> Option<u64> {
    let state = RANDOM.get()?.wrapping_add(0x9e37_79b9_7f4a_7c15);
    RANDOM.set(Some(state));
    let mut number = state;
    number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    Some(number ^ (number >> 31))
}

/// Overrides libc's function.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut libc::c_void, len: usize, flags: libc::c_uint) -> isize {
    if RANDOM.get().is_none() {
        // SAFETY: the caller's arguments are forwarded unchanged to the matching system call.
        return unsafe { libc::syscall(libc::SYS_getrandom, buffer, len, flags) } as isize;
    }
    for offset in 0..len {
        let byte = random().map_or(0, |number| number as u8);
        // SAFETY: the caller gives a buffer of `len` bytes.
        unsafe { buffer.cast::<u8>().add(offset).write(byte) };
    }
    len as isize
}

/// Overrides libc's function.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> libc::c_int {
    let simulated = match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => clock::wall(),
        _ => clock::monotonic(),
    };
    let Some(now) = simulated else {
        // SAFETY: the caller's arguments are forwarded unchanged to the matching system call.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) } as libc::c_int;
    };
    let now = libc::timespec {
        tv_sec: now.as_secs() as libc::time_t,
        tv_nsec: now.subsec_nanos().into(),
    };
    // SAFETY: the caller passes a valid pointer to a timespec.
    unsafe { time.write(now) };
    0
}
