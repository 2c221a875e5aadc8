//! A reference to a [`HeldLock`](super::HeldLock) that does not keep it alive, and still knows how it has ended.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, Weak};

use cfgstore_client::blocking::{self, Lock};
use cfgstore_client::{ErrorKind, Result};

use super::caller::CallerId;
use super::lock::{SharedLock, released_error};
use crate::fence::{CallerLock, Claim};

/// A lock in the list of a caller or of a unit of work.
#[derive(Clone)]
pub struct LockRef {
    pub(super) record: Arc<LockRecord>,
    pub(super) lock: Weak<SharedLock>,
}

/// The part of a lock's state that outlives it.
pub(super) struct LockRecord {
    pub claim: Claim,
    /// The name with its prefix. It is empty for a candidacy, a barrier, a job and shared work.
    name: Vec<u8>,
    /// The [`CallerId`] of the caller that took the lock, or that has adopted it since.
    holder: AtomicU64,
    fences: AtomicBool,
    /// Set once nothing can end the lock's unit of work any more.
    pub is_unit_abandoned: AtomicBool,
    /// Set once a write under this lock has found a lock lost. Without an agent, the release may not notice that.
    has_failed_write: AtomicBool,
    /// Set when the release begins.
    is_released: AtomicBool,
    /// Set when the release has ended. It says whether that has found the lock lost.
    was_lost: OnceLock<bool>,
}

impl LockRecord {
    pub fn new(lock: &Lock, holder: CallerId, name: Vec<u8>) -> LockRecord {
        LockRecord {
            claim: Claim::new(lock),
            name,
            holder: AtomicU64::new(holder.0),
            fences: AtomicBool::new(false),
            is_unit_abandoned: AtomicBool::new(false),
            has_failed_write: AtomicBool::new(false),
            is_released: AtomicBool::new(false),
            was_lost: OnceLock::new(),
        }
    }

    /// Ends the fencing, and runs `release`. The outcome of the first release is kept.
    pub fn release_with(&self, release: impl FnOnce() -> Result<()>) -> Result<()> {
        let is_first = !self.is_released.swap(true, SeqCst);
        self.claim.end();
        let released = release();
        if is_first {
            let was_lost = matches!(&released, Err(error) if error.kind == ErrorKind::LockLost);
            let _ = self.was_lost.set(was_lost);
        }
        released
    }
}

impl LockRef {
    pub(super) fn is_same(&self, other: &LockRef) -> bool {
        Arc::ptr_eq(&self.record, &other.record)
    }

    pub(super) fn name(&self) -> &[u8] {
        &self.record.name
    }

    pub(super) fn holder(&self) -> CallerId {
        CallerId(self.record.holder.load(SeqCst))
    }

    /// Returns whether this kind of lock fences writes. A candidate's lock does from the moment at which it leads.
    pub(super) fn fences(&self) -> bool {
        self.record.fences.load(SeqCst)
    }

    pub(super) fn fence_holder(&self, holder: CallerId) {
        self.record.holder.store(holder.0, SeqCst);
        self.record.fences.store(true, SeqCst);
    }

    /// Returns whether the release has begun.
    pub(super) fn is_released(&self) -> bool {
        self.record.is_released.load(SeqCst)
    }

    pub(super) fn note_failed_write(&self) {
        self.record.has_failed_write.store(true, SeqCst);
    }

    /// Waits for the end of a release that has begun, and returns whether there was any sign of a loss.
    pub(super) fn was_lost_at_release(&self) -> bool {
        *self.record.was_lost.wait() || self.record.has_failed_write.load(SeqCst)
    }
}

impl CallerLock for LockRef {
    fn claim(&self) -> &Claim {
        &self.record.claim
    }

    fn check(&self) -> Result<()> {
        let Some(lock) = self.lock.upgrade() else {
            // The last clone is being dropped, perhaps by another thread, which is a release.
            self.record.release_with(|| Ok(()))?;
            return Err(released_error());
        };
        // The check may wait for a second with the state locked. A signal handler that uses the lock would hang on that.
        blocking::interruptible(|| true, || lock.try_check()).unwrap_or(Ok(()))
    }
}
