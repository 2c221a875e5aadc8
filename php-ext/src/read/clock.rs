//! The clocks of the read path.

use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::atomic::{AtomicPtr, Ordering};

type Time = unsafe extern "C" fn(*mut libc::time_t) -> libc::time_t;

static TIME: AtomicPtr<c_void> = AtomicPtr::new(libc::time as Time as *mut c_void);

/// Takes `time` from the kernel's vDSO, if it is there. A tool such as libfaketime can stop that of libc.
pub fn find_clock() {
    // SAFETY: both names are C strings, and nothing is loaded. The vDSO stays mapped for the life of the process.
    unsafe {
        let vdso = libc::dlopen(c"linux-vdso.so.1".as_ptr(), libc::RTLD_LAZY | libc::RTLD_NOLOAD);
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

/// Returns the second of the wall clock. No clock is cheaper, so a script's reads use it to notice that time has passed.
#[inline(always)]
pub fn wall_second() -> libc::time_t {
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
    // SAFETY: the call cannot fail for a monotonic clock, so it initializes `now`.
    unsafe {
        libc::clock_gettime(clock, now.as_mut_ptr());
        now.assume_init()
    }
}
