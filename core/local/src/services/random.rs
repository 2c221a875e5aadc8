//! Random numbers for the choice of an instance.

use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};
use std::time::Instant;

use cfgstore_os::{fork_count, start_counting_forks};

/// A fast generator (wyrand) for one thread. It is not for secrets.
///
/// A forked child takes a new seed. Otherwise all workers of a pool would send their requests to the same instances
/// in the same order.
#[derive(Default)]
pub struct Random {
    state: Cell<u64>,
    /// The value of [`fork_count`] at the time of the seed.
    fork_count_at_seed: Cell<Option<u32>>,
}

impl Random {
    /// Returns a uniformly distributed number.
    #[inline(always)]
    pub fn next_u64(&self) -> u64 {
        if self.fork_count_at_seed.get() != Some(fork_count()) {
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
        start_counting_forks();
        // A child inherits the keys of `RandomState`, so they alone do not suffice.
        self.state
            .set(RandomState::new().hash_one((std::process::id(), Instant::now())));
        self.fork_count_at_seed.set(Some(fork_count()));
    }
}
