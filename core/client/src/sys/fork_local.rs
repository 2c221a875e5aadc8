//! One value per process, across forks.

use std::ptr;
use std::sync::atomic::{AtomicPtr, Ordering};

use crate::fork::Identity;

/// A value that belongs to the process that created it. A forked child creates its own, and never uses or
/// drops the inherited one.
///
/// It is lock-free, because a child could inherit a mutex that another thread held during the fork.
pub struct ForkLocal<T> {
    /// Null, or a leaked `Box` that is freed only by `drop` in the process that made it.
    cell: AtomicPtr<Cell<T>>,
}

struct Cell<T> {
    identity: Identity,
    value: T,
}

// SAFETY: `ForkLocal` hands out `&T` to any thread, and moves `T` between threads when it is dropped.
unsafe impl<T: Send + Sync> Sync for ForkLocal<T> {}
// SAFETY: as above.
unsafe impl<T: Send + Sync> Send for ForkLocal<T> {}

impl<T> ForkLocal<T> {
    /// Creates one without a value.
    pub const fn new() -> ForkLocal<T> {
        ForkLocal {
            cell: AtomicPtr::new(ptr::null_mut()),
        }
    }

    /// Returns this process's value, if it has one.
    pub fn get(&self) -> Option<&T> {
        let cell = self.load()?;
        (cell.identity == Identity::current()).then_some(&cell.value)
    }

    /// Returns this process's value, creating it if necessary. If two threads race, one of their values is
    /// dropped.
    pub fn get_or_try_init<E>(&self, init: impl FnOnce() -> Result<T, E>) -> Result<&T, E> {
        // Load before the check, so that the exchange below cannot replace a value of this process.
        let seen = self.cell.load(Ordering::Acquire);
        if let Some(value) = self.get() {
            return Ok(value);
        }
        let identity = Identity::current();
        let created = Box::into_raw(Box::new(Cell {
            identity,
            value: init()?,
        }));
        match self
            .cell
            .compare_exchange(seen, created, Ordering::AcqRel, Ordering::Acquire)
        {
            // The previous value belongs to the parent process and is leaked on purpose.
            // SAFETY: `created` is a valid cell that now lives as long as `self`.
            Ok(_) => Ok(unsafe { &(*created).value }),
            Err(winner) => {
                // SAFETY: `created` came from `Box::into_raw` and was never shared.
                drop(unsafe { Box::from_raw(created) });
                // SAFETY: as in `load`. Another thread of this process stored it a moment ago.
                Ok(unsafe { &(*winner).value })
            }
        }
    }

    fn load(&self) -> Option<&Cell<T>> {
        // SAFETY: null or a cell, which is freed only when `self` is dropped.
        unsafe { self.cell.load(Ordering::Acquire).as_ref() }
    }
}

impl<T> Default for ForkLocal<T> {
    fn default() -> ForkLocal<T> {
        ForkLocal::new()
    }
}

impl<T> Drop for ForkLocal<T> {
    fn drop(&mut self) {
        if self.get().is_some() {
            // SAFETY: made by this process with `Box::into_raw`; `&mut self` proves that no borrow is left.
            drop(unsafe { Box::from_raw(*self.cell.get_mut()) });
        }
    }
}

impl<T> std::fmt::Debug for ForkLocal<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ForkLocal")
            .field("initialized", &self.get().is_some())
            .finish()
    }
}
