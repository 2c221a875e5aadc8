//! Access to a mutex after a thread panicked while holding it.

use std::sync::{LockResult, PoisonError};

/// Takes the guard from the result of locking, even if the lock is poisoned.
///
/// cfgstore catches panics at its boundaries and reports them as errors, so one panic must not make every
/// later call fail. Use this only for data that is consistent wherever its critical sections can panic.
///
/// `parking_lot` has no poisoning, but its process-wide table of waiting threads is not safe across `fork`.
///
/// ```
/// use cfgstore_common::IgnorePoison;
///
/// let counter = std::sync::Mutex::new(1);
/// let _ = std::panic::catch_unwind(|| {
///     let _guard = counter.lock();
///     panic!("poison the mutex");
/// });
/// assert_eq!(*counter.lock().ignore_poison(), 1);
/// ```
pub trait IgnorePoison<Guard> {
    /// Returns the guard.
    fn ignore_poison(self) -> Guard;
}

impl<Guard> IgnorePoison<Guard> for LockResult<Guard> {
    fn ignore_poison(self) -> Guard {
        self.unwrap_or_else(PoisonError::into_inner)
    }
}
