//! Finds the value that a read returns.
//!
//! A [`Store`] decides which snapshot of the mirror reads see (its *view*). A [`Scope`] is a key prefix in a
//! store, with one cache *slot* for each key that was read. A slot records the last view in which its value
//! was current. After a change, each slot is checked on its next read, and only changed values are decoded
//! again. The [`Registry`] keeps stores and scopes across requests.

mod path;
mod registry;
mod scope;
mod slots;
mod store;
mod value;

pub use registry::Registry;
pub use scope::{Found, Scope};
pub use store::Store;

/// Returns the milliseconds of a cheap monotonic clock with a resolution of a few milliseconds.
#[inline(always)]
pub fn now_ms() -> u64 {
    let mut now = std::mem::MaybeUninit::uninit();
    // SAFETY: the call cannot fail for this clock, so it initializes `now`.
    let now = unsafe {
        libc::clock_gettime(libc::CLOCK_MONOTONIC_COARSE, now.as_mut_ptr());
        now.assume_init()
    };
    now.tv_sec as u64 * 1000 + u64::from(now.tv_nsec as u32 / 1_000_000)
}
