//! Finds the value that a read returns.
//!
//! A [`Store`] decides which snapshot of the mirror reads see (its *view*). A [`Scope`] is a key prefix in a
//! store, or several layers, with one cache *slot* for each key and path that was read. A slot records the last
//! view in which its value was current. After a change, a [`Reader`] checks each slot on its next read, and only
//! changed values are decoded again. The [`Registry`] keeps stores and scopes across requests.

mod frozen;
mod list;
mod reader;
mod registry;
mod scope;
mod slots;
mod store;
mod value;
mod version;

pub use frozen::Frozen;
pub use reader::{Found, Reader};
pub use registry::Registry;
pub use scope::{Scope, describe};
pub use slots::Slot;
pub use store::Store;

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
    let mut now = std::mem::MaybeUninit::uninit();
    // SAFETY: the call cannot fail for a monotonic clock, so it initializes `now`.
    unsafe {
        libc::clock_gettime(clock, now.as_mut_ptr());
        now.assume_init()
    }
}
