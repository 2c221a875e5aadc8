//! Locks that threads share, and the unit of work that releases the forgotten ones.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use cfgstore_client::blocking::Lock;
use cfgstore_client::{Error, ErrorKind, Result, Txn};
use cfgstore_common::IgnorePoison;

use super::Store;

/// A lock that keeps its [`Store`] alive. It is released with its last clone.
#[derive(Clone)]
pub struct HeldLock {
    token: i64,
    key: Vec<u8>,
    slot: Arc<Mutex<Slot>>,
    /// Declared last, so that an in-process member outlives the lock.
    store: Store,
}

/// A call that waits takes the lock out, so that no thread or signal handler has to wait for the mutex.
enum Slot {
    Held(Box<Lock>),
    Changing,
    Released,
}

/// The locks of the current unit of work, if there is one.
#[derive(Default)]
pub(super) struct Unit(Mutex<Option<Vec<Weak<Mutex<Slot>>>>>);

impl Store {
    /// Wraps a lock of this store's client, and adds it to the unit of work.
    pub fn hold(&self, lock: Lock) -> HeldLock {
        let held = HeldLock {
            token: lock.token(),
            key: lock.key().to_vec(),
            slot: Arc::new(Mutex::new(Slot::Held(Box::new(lock)))),
            store: self.clone(),
        };
        if let Some(locks) = &mut *self.pin.unit.0.lock().ignore_poison() {
            if locks.len() == locks.capacity() {
                locks.retain(|lock| lock.strong_count() > 0);
            }
            locks.push(Arc::downgrade(&held.slot));
        }
        held
    }

    /// Begins a unit of work, and ends the previous one. Reads are pinned at the revision of the first of them.
    pub fn begin_request(&self) {
        self.end_request();
        *self.pin.unit.0.lock().ignore_poison() = Some(Vec::new());
        self.pin_at_next_read();
    }

    /// Ends the unit of work, if there is one: unpins, and releases the locks that were acquired in it.
    pub fn end_request(&self) {
        let Some(locks) = self.pin.unit.0.lock().ignore_poison().take() else {
            return;
        };
        self.unpin();
        for slot in locks.iter().rev().filter_map(Weak::upgrade) {
            // A lock that cannot be released is lost already, or is no longer renewed.
            let _ = release(&slot);
        }
    }

    /// Returns whether the end of the unit of work may have to wait for a server.
    pub fn has_locks_to_release(&self) -> bool {
        let locks = self.pin.unit.0.lock().ignore_poison();
        locks.iter().flatten().any(|lock| lock.strong_count() > 0)
    }
}

impl HeldLock {
    /// Returns the fencing token.
    pub fn token(&self) -> i64 {
        self.token
    }

    /// Returns the store that acquired the lock.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Adds the condition that this lock is held.
    pub fn guard(&self, txn: Txn) -> Txn {
        txn.if_held(&self.key, self.token)
    }

    /// See [`Lock::check`]. While another call changes the lock, this asks the server.
    pub fn check(&self) -> Result<()> {
        match &mut *self.slot.lock().ignore_poison() {
            Slot::Held(lock) => return lock.check(),
            Slot::Released => return Err(released()),
            Slot::Changing => {}
        }
        self.store.client().txn(self.guard(Txn::new())).map(drop)
    }

    /// See [`Lock::release`]. If another call is changing the lock, that call releases it when it ends.
    pub fn release(&self) -> Result<()> {
        release(&self.slot)
    }

    /// See [`Lock::upgrade`]. Later reads include everything that the other readers wrote.
    pub fn upgrade(&self, wait: Duration) -> Result<()> {
        self.store.synced(|_| self.change(|lock| lock.upgrade(wait)))
    }

    /// See [`Lock::downgrade`].
    pub fn downgrade(&self) -> Result<()> {
        self.change(Lock::downgrade)
    }

    fn change(&self, call: impl FnOnce(&mut Lock) -> Result<()>) -> Result<()> {
        let mut slot = self.slot.lock().ignore_poison();
        let mut lock = match std::mem::replace(&mut *slot, Slot::Changing) {
            Slot::Held(lock) => lock,
            Slot::Changing => {
                let message = "another call is upgrading or downgrading this lock; wait until it returns";
                return Err(Error::new(ErrorKind::InvalidArgument, message));
            }
            Slot::Released => {
                *slot = Slot::Released;
                return Err(released());
            }
        };
        drop(slot);
        let outcome = call(&mut lock);
        let mut slot = self.slot.lock().ignore_poison();
        if matches!(*slot, Slot::Released) {
            return Err(released());
        }
        *slot = Slot::Held(lock);
        outcome
    }
}

fn release(slot: &Mutex<Slot>) -> Result<()> {
    let taken = std::mem::replace(&mut *slot.lock().ignore_poison(), Slot::Released);
    match taken {
        Slot::Held(mut lock) => lock.release(),
        Slot::Changing | Slot::Released => Ok(()),
    }
}

fn released() -> Error {
    Error::new(ErrorKind::LockLost, "the lock was released")
}
