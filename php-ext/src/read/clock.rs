//! The clocks of the read path. A cached read takes only nanoseconds, so these are the cheapest that the kernel offers.

use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::atomic::{AtomicPtr, Ordering};

type Time = unsafe extern "C" fn(*mut i64) -> i64;

/// The function behind [`wall_second`]. [`use_vdso_clock`] replaces it with a faster one if it can.
static TIME: AtomicPtr<c_void> = AtomicPtr::new(coarse_time as Time as *mut c_void);

/// Stands in for `time`. ARM's vDSO lacks that, and musl's version reads the precise clock, which costs as much as a
/// read.
extern "C" fn coarse_time(_: *mut i64) -> i64 {
    read_clock(libc::CLOCK_REALTIME_COARSE).tv_sec
}

/// Takes `time` from the kernel's vDSO, if it is there. A tool such as libfaketime can stop that of libc.
pub fn use_vdso_clock() {
    let name = if cfg!(target_env = "musl") {
        c"linux-gate.so.1"
    } else {
        c"linux-vdso.so.1"
    };
    // SAFETY: both names are C strings, and nothing is loaded. The vDSO stays mapped for the life of the process.
    unsafe {
        let vdso = libc::dlopen(name.as_ptr(), libc::RTLD_LAZY | libc::RTLD_NOLOAD);
        let function = if vdso.is_null() {
            vdso
        } else {
            libc::dlsym(vdso, c"__vdso_time".as_ptr())
        };
        if cfg!(target_arch = "x86_64") && !function.is_null() {
            TIME.store(function, Ordering::Relaxed);
        }
    }
}

/// Returns the second of the wall clock. No clock is cheaper, so a script's reads use it to notice that time has
/// passed.
#[inline(always)]
pub fn wall_second() -> i64 {
    // SAFETY: both functions have this signature, and accept null.
    unsafe { std::mem::transmute::<*mut c_void, Time>(TIME.load(Ordering::Relaxed))(ptr::null_mut()) }
}

/// Returns the milliseconds of a cheap monotonic clock with a resolution of a few milliseconds.
#[inline(always)]
pub fn now_ms() -> u64 {
    let now = read_clock(libc::CLOCK_MONOTONIC_COARSE);
    now.tv_sec as u64 * 1000 + u64::from(now.tv_nsec as u32 / 1_000_000)
}

/// Returns the nanoseconds of the precise monotonic clock. Unlike `Instant`, this is inlined.
#[inline(always)]
pub fn now_ns() -> u64 {
    let now = read_clock(libc::CLOCK_MONOTONIC);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

#[inline(always)]
fn read_clock(clock: libc::clockid_t) -> libc::timespec {
    let mut now = MaybeUninit::uninit();
    // SAFETY: the call cannot fail for these clocks, so it initializes `now`.
    unsafe {
        libc::clock_gettime(clock, now.as_mut_ptr());
        now.assume_init()
    }
}
