//! What a program learns from outside of itself: the time, and random numbers. The functions of libc below take the place of the
//! system's in the test program. A thread that simulates is answered by the simulation, every other one by the kernel.
//!
//! So the code under test needs no clock of its own, and libraries can't bring anything into a run that its seed doesn't decide:
//! the order of hash maps, the branches of `select!`, the election timeouts.

use std::cell::Cell;

use super::clock;

thread_local! {
    /// The state of the random numbers of a thread that simulates.
    static RANDOM: Cell<Option<u64>> = const { Cell::new(None) };
}

/// From now on, all that is random on this thread follows from the seed.
pub(super) fn seed(seed: u64) {
    RANDOM.set(Some(seed));
}

/// The next number (SplitMix64), on a thread that simulates.
fn random() -> Option<u64> {
    let state = RANDOM.get()?.wrapping_add(0x9e37_79b9_7f4a_7c15);
    RANDOM.set(Some(state));
    let mut number = state;
    number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    Some(number ^ (number >> 31))
}

/// Takes the place of libc's function.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut libc::c_void, len: usize, flags: libc::c_uint) -> isize {
    if RANDOM.get().is_none() {
        // SAFETY: the arguments are the caller's, for the system call that they are meant for.
        return unsafe { libc::syscall(libc::SYS_getrandom, buffer, len, flags) } as isize;
    }
    for offset in 0..len {
        let byte = random().map_or(0, |number| number as u8);
        // SAFETY: the caller gives a buffer of `len` bytes.
        unsafe { buffer.cast::<u8>().add(offset).write(byte) };
    }
    len as isize
}

/// Takes the place of libc's function.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> libc::c_int {
    let simulated = match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => clock::wall(),
        _ => clock::monotonic(),
    };
    let Some(now) = simulated else {
        // SAFETY: the arguments are the caller's, for the system call that they are meant for.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) } as libc::c_int;
    };
    let now = libc::timespec {
        tv_sec: now.as_secs() as libc::time_t,
        tv_nsec: now.subsec_nanos().into(),
    };
    // SAFETY: the caller gives the place of a timespec.
    unsafe { time.write(now) };
    0
}
