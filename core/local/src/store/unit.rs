//! Units of work, which are requests and jobs. A unit's reads see one revision, and its end releases its locks.
//!
//! Callers that share a store share its pin, but not their locks: the end of a unit releases only those of its own
//! caller. A store from [`Store::pinned`] is *private* to one job, whose threads and tasks all count as that job.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Mutex, MutexGuard};

use cfgstore_client::blocking::Lock;
use cfgstore_common::IgnorePoison;

use super::caller::CallerId;
use super::lock_ref::LockRef;
use super::{HeldLock, Store};
use crate::fence::CallerLock;

/// The most callers that have a unit open on one store. Beyond that, the oldest unit is forgotten, and keeps its locks.
const MAX_OPEN_UNITS: usize = 1024;

/// The open units of one pin, oldest first. Only C's threads can open more than one.
#[derive(Default)]
pub(super) struct Units {
    open: Mutex<VecDeque<Unit>>,
    is_private: bool,
}

struct Unit {
    caller: CallerId,
    /// The locks that were taken while it was open, also by callers without a unit.
    locks: Vec<LockRef>,
}

impl Units {
    pub fn private() -> Units {
        Units {
            open: Mutex::default(),
            is_private: true,
        }
    }

    fn open(&self) -> MutexGuard<'_, VecDeque<Unit>> {
        self.open.lock().ignore_poison()
    }

    /// Finds the unit that belongs to a caller.
    fn position_of(&self, open: &VecDeque<Unit>, caller: CallerId) -> Option<usize> {
        open.iter()
            .position(|unit| self.is_private || unit.caller == caller)
    }
}

impl Store {
    /// Wraps the lock of a candidacy, a barrier, a job or shared work, and adds it to the unit of work.
    pub fn hold(&self, lock: Lock, caller: CallerId) -> HeldLock {
        let held = self.wrap(lock, caller, Vec::new());
        self.add_to_unit(&held.to_ref());
        held
    }

    /// Returns whether this store is from [`Store::pinned`].
    pub fn is_private(&self) -> bool {
        self.pin.units.is_private
    }

    /// Begins a unit of work, and ends the caller's previous one. Reads are pinned at the revision of the first of them.
    pub fn begin_request(&self, caller: CallerId) {
        let units = &self.pin.units;
        let previous = {
            let mut open = units.open();
            let position = units.position_of(&open, caller);
            position.and_then(|position| open.remove(position))
        };
        let has_failed = false;
        self.end_assignments(has_failed);
        if let Some(previous) = previous {
            self.release_locks_of(previous, &[caller]);
        }

        let mut open = units.open();
        if open.len() == MAX_OPEN_UNITS {
            open.pop_front();
        }
        open.push_back(Unit {
            caller,
            locks: Vec::new(),
        });
        drop(open);
        self.begin_assignments();
        self.pin_at_next_read();
    }

    /// Ends the caller's unit of work, or else the newest one: unpins, and releases the locks that the caller has
    /// acquired in it. `helpers` are further callers whose locks end with the unit.
    ///
    /// `has_failed` is the unit's outcome, which is counted for the gradual releases (rollouts of new values) whose
    /// keys it has read.
    pub fn end_request(&self, caller: CallerId, helpers: &[CallerId], has_failed: bool) {
        let units = &self.pin.units;
        let mut open = units.open();
        let ended = match units.position_of(&open, caller) {
            Some(position) => open.remove(position),
            None => open.pop_back(),
        };
        drop(open);
        let Some(ended) = ended else {
            return;
        };
        self.end_assignments(has_failed);
        self.unpin();
        self.release_locks_of(ended, &[&[caller], helpers].concat());
    }

    /// Marks the locks of the open units, which the program can no longer end because it has closed their client.
    pub fn abandon_request(&self) {
        for unit in self.pin.units.open().iter() {
            let is_own = |lock: &&LockRef| self.is_private() || lock.holder() == unit.caller;
            for lock in unit.locks.iter().filter(is_own) {
                lock.record.is_unit_abandoned.store(true, SeqCst);
            }
        }
    }

    /// Returns whether the end of a unit of work may have to wait for a server.
    pub fn has_locks_to_release(&self) -> bool {
        let open = self.pin.units.open();
        open.iter()
            .flat_map(|unit| &unit.locks)
            .any(|lock| !lock.is_released())
    }

    pub(super) fn add_to_unit(&self, lock: &LockRef) {
        let units = &self.pin.units;
        let mut open = units.open();
        let unit = match units.position_of(&open, lock.holder()) {
            Some(position) => open.get_mut(position),
            None => open.back_mut(),
        };
        if let Some(Unit { locks, .. }) = unit {
            // Released locks are removed whenever the list would have to grow.
            if locks.len() == locks.capacity() {
                locks.retain(|lock| !lock.is_released());
            }
            locks.push(lock.clone());
        }
    }

    /// The locks of a private store's unit fence all writes through that store, on whichever thread the job runs.
    pub(super) fn add_locks_of_private_unit(&self, locks: &mut Vec<LockRef>) {
        if !self.is_private() {
            return;
        }
        for lock in self.pin.units.open().iter().flat_map(|unit| &unit.locks) {
            if lock.fences() && !lock.claim().is_ended() && !locks.iter().any(|known| known.is_same(lock)) {
                locks.push(lock.clone());
            }
        }
    }

    fn release_locks_of(&self, unit: Unit, callers: &[CallerId]) {
        for lock in unit.locks.iter().rev() {
            if (self.is_private() || callers.contains(&lock.holder()))
                && let Some(lock) = lock.lock.upgrade()
            {
                // A lock that cannot be released is lost already, or is no longer renewed.
                let _ = lock.release(Lock::release);
            }
        }
    }
}
