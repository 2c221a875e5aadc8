//! The monotonic clocks. A script reads one in every read, so the kernel's function is called without libc's wrapper,
//! which costs a third of that time.

use std::ffi::{c_int, c_void};
use std::mem::MaybeUninit;
use std::sync::atomic::{AtomicPtr, Ordering};

type GetTime = unsafe extern "C" fn(libc::clockid_t, *mut libc::timespec) -> c_int;

static GET_TIME: AtomicPtr<c_void> = AtomicPtr::new(libc::clock_gettime as GetTime as *mut c_void);

/// Uses the function in the kernel's vDSO from now on, if the process has one.
pub fn find_clock() {
    let name = match std::env::consts::ARCH {
        "x86_64" => c"__vdso_clock_gettime",
        "aarch64" => c"__kernel_clock_gettime",
        _ => return,
    };
    // SAFETY: both names are C strings, and nothing is loaded. The vDSO stays mapped for the life of the process.
    unsafe {
        let vdso = libc::dlopen(c"linux-vdso.so.1".as_ptr(), libc::RTLD_LAZY | libc::RTLD_NOLOAD);
        let function = if vdso.is_null() {
            vdso
        } else {
            libc::dlsym(vdso, name.as_ptr())
        };
        if !function.is_null() {
            GET_TIME.store(function, Ordering::Relaxed);
        }
    }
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
    // SAFETY: both functions have this signature. They cannot fail for a monotonic clock, so they initialize `now`.
    unsafe {
        std::mem::transmute::<*mut c_void, GetTime>(GET_TIME.load(Ordering::Relaxed))(
            clock,
            now.as_mut_ptr(),
        );
        now.assume_init()
    }
}
