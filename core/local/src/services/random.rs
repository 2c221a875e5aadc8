//! Random numbers for the choice of an instance.

use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Instant;

/// One more than the number of forks that led to this process, so that a new generator differs from it.
static EPOCH: AtomicU32 = AtomicU32::new(1);

/// A fast generator (wyrand) for one thread. It is not for secrets.
///
/// A forked child takes a new seed. Otherwise all workers of a pool would send their requests to the same instances
/// in the same order.
#[derive(Default)]
pub struct Random {
    state: Cell<u64>,
    seeded_in: Cell<u32>,
}

impl Random {
    /// Returns a uniformly distributed number.
    #[inline(always)]
    pub fn draw(&self) -> u64 {
        if self.seeded_in.get() != EPOCH.load(Ordering::Relaxed) {
            self.seed();
        }
        let state = self.state.get().wrapping_add(0x2d35_8dcc_aa6c_78a5);
        self.state.set(state);
        let product = u128::from(state) * u128::from(state ^ 0x8bb8_4b93_962e_acc9);
        (product >> 64) as u64 ^ product as u64
    }

    #[cold]
    #[inline(never)]
    fn seed(&self) {
        extern "C" fn count_fork() {
            EPOCH.fetch_add(1, Ordering::Relaxed);
        }
        // Nobody waits for this flag, so a child cannot inherit a held lock. A second handler would do no harm.
        static COUNTS_FORKS: AtomicBool = AtomicBool::new(false);
        if !COUNTS_FORKS.load(Ordering::Acquire) && cfgstore_os::on_fork_in_child(count_fork).is_ok() {
            COUNTS_FORKS.store(true, Ordering::Release);
        }
        // A child inherits the keys of `RandomState`, so they alone do not suffice.
        self.state
            .set(RandomState::new().hash_one((std::process::id(), Instant::now())));
        self.seeded_in.set(EPOCH.load(Ordering::Relaxed));
    }
}
