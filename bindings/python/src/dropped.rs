//! Keeps the locks whose objects the program has dropped, until their request or the process ends.
//!
//! The end of a thread or task releases nothing, because it may have taken the lock for the code that started it.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_local::{CallerId, HeldLock, interruptible};
use pyo3::exceptions::PyImportError;
use pyo3::prelude::*;

use crate::caller::Runner;
use crate::detach::DetachOnDrop;

/// How long the process waits at its exit until the locks are free. The others end with their connection or lease.
const RELEASE_AT_EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Locked only by a thread that has the GIL and runs no Python code, so a forked child never inherits it locked.
static DROPPED: Mutex<Vec<DroppedLock>> = Mutex::new(Vec::new());

thread_local! {
    static EXIT_DEADLINE: Instant = Instant::now() + RELEASE_AT_EXIT_TIMEOUT;
}

struct DroppedLock {
    held: DetachOnDrop<HeldLock>,
    taker: Arc<Runner>,
}

impl DroppedLock {
    /// Returns whether the lock is released or replaced, its task was cancelled, or its request was abandoned.
    fn has_ended(&self) -> bool {
        self.held.claim().is_ended() || self.taker.is_cancelled() || self.held.is_unit_abandoned()
    }
}

/// Keeps a lock whose object is being destroyed.
pub(crate) fn keep(held: DetachOnDrop<HeldLock>, taker: Arc<Runner>) {
    let lock = DroppedLock { held, taker };
    if !lock.has_ended() {
        lock.held.claim().mark_dropped();
        DROPPED.lock().ignore_poison().push(lock);
    }
}

/// Lets go of the locks that have ended, which releases those that are still held.
pub(crate) fn let_go_of_ended() {
    // They are dropped once the mutex is free, because that releases the GIL.
    let ended: Vec<_> = DROPPED
        .lock()
        .ignore_poison()
        .extract_if(.., |lock| lock.has_ended())
        .collect();
    drop(ended);
}

/// Returns the threads and tasks that have ended and left a dropped lock behind, which only a request can still release.
pub(crate) fn ended_takers(py: Python<'_>) -> PyResult<Vec<CallerId>> {
    let takers = Vec::from_iter(
        DROPPED
            .lock()
            .ignore_poison()
            .iter()
            .map(|lock| lock.taker.clone()),
    );
    let mut ended = Vec::new();
    for taker in takers {
        if taker.has_ended(py)? {
            ended.push(taker.id);
        }
    }
    Ok(ended)
}

/// Lets the process release the locks at its exit. Without an agent, they would stay until their leases expire.
pub(crate) fn release_at_exit() -> PyResult<()> {
    // Unlike a handler of `atexit`, this one runs after all Python code, which may still rely on the locks.
    // SAFETY: the function uses no API of Python, and the interpreter never unloads this module.
    if unsafe { pyo3::ffi::Py_AtExit(Some(release_all)) } != 0 {
        return Err(PyImportError::new_err(
            "cfgstore needs a handler for the interpreter's exit, but other modules have taken all of them",
        ));
    }
    Ok(())
}

extern "C" fn release_all() {
    let has_time = || EXIT_DEADLINE.with(|deadline| Instant::now() < *deadline);
    // A panic must not unwind into the interpreter.
    let _ = std::panic::catch_unwind(|| {
        let locks = std::mem::take(&mut *DROPPED.lock().ignore_poison());
        for lock in locks.iter().rev().take_while(|_| has_time()) {
            let _ = interruptible(has_time, || lock.held.release());
        }
    });
}
