//! The store's locks as a process holds them.
//!
//! Several threads may share a [`HeldLock`], and one of them may release it while another waits to upgrade it.

use std::cell::{Cell, RefCell};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use cfgstore_client::blocking::{self, Lock};
use cfgstore_client::{Error, ErrorKind, Result, Txn, cause};
use cfgstore_common::IgnorePoison;

use super::Store;
use super::caller::CallerId;
use super::lock_ref::{LockRecord, LockRef};
use crate::fence::{Claim, release_after_work};

/// How long a release waits for a canceled upgrade or downgrade to hand the lock over. A signal handler can delay that.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(10);
const INTERRUPT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

thread_local! {
    /// The callback of the innermost [`interruptible`].
    static SHOULD_CONTINUE: Cell<fn() -> bool> = const { Cell::new(|| true) };
    /// The lock that the innermost call of this thread upgrades or downgrades.
    static CHANGING_LOCK: RefCell<Weak<SharedLock>> = const { RefCell::new(Weak::new()) };
}

/// Like [`blocking::interruptible`]. Use this one around the calls of a [`HeldLock`], which add a condition of their
/// own to `should_continue`.
pub fn interruptible<T>(should_continue: fn() -> bool, body: impl FnOnce() -> T) -> T {
    let outer = SHOULD_CONTINUE.replace(should_continue);
    let outcome = blocking::interruptible(should_continue, body);
    SHOULD_CONTINUE.set(outer);
    outcome
}

/// A lock that keeps its [`Store`] alive. It is released with its last clone.
#[derive(Clone)]
pub struct HeldLock {
    token: i64,
    key: Vec<u8>,
    shared: Arc<SharedLock>,
    /// Declared last, so that it is dropped last. The store may run a server inside this process, which the lock's
    /// release needs.
    store: Store,
}

/// The state that the clones of a [`HeldLock`] share.
pub(super) struct SharedLock {
    /// The process that acquired the lock.
    process: u32,
    record: Arc<LockRecord>,
    state: Mutex<LockState>,
}

/// The state of the client's [`Lock`]. An upgrade or downgrade takes the lock out while it waits, so that the mutex
/// stays free for other threads and signal handlers.
enum LockState {
    Held(Box<Lock>),
    /// This thread has taken the lock out to upgrade or downgrade it.
    Changing(ThreadId),
    /// The lock is released. `Some` means that the release came during another thread's upgrade or downgrade. That
    /// thread sends the lock through this channel, and the releasing thread completes the release.
    Released(Option<mpsc::Sender<Box<Lock>>>),
}

impl Store {
    /// Wraps a lock without adding it to the unit of work. See [`LockRecord`] for `name`.
    pub(super) fn wrap(&self, lock: Lock, holder: CallerId, name: Vec<u8>) -> HeldLock {
        HeldLock {
            token: lock.token(),
            key: lock.key().to_vec(),
            shared: Arc::new(SharedLock {
                process: std::process::id(),
                record: Arc::new(LockRecord::new(&lock, holder, name)),
                state: Mutex::new(LockState::Held(Box::new(lock))),
            }),
            store: self.clone(),
        }
    }
}

impl HeldLock {
    /// Returns the fencing token.
    pub fn token(&self) -> i64 {
        self.token
    }

    /// See [`Lock::key`].
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the store that acquired the lock.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns what the rules for callers know of the lock.
    pub fn claim(&self) -> &Claim {
        &self.shared.record.claim
    }

    /// See [`Store::abandon_request`].
    pub fn is_unit_abandoned(&self) -> bool {
        self.shared.record.is_unit_abandoned.load(SeqCst)
    }

    pub(super) fn to_ref(&self) -> LockRef {
        LockRef {
            record: self.shared.record.clone(),
            lock: Arc::downgrade(&self.shared),
        }
    }

    /// Adds the condition that this lock is held.
    pub fn guard(&self, txn: Txn) -> Txn {
        txn.if_held(&self.key, self.token)
    }

    /// See [`Lock::check`]. Returns `None` while another call changes the lock, when only the server knows.
    pub fn try_check(&self) -> Option<Result<()>> {
        self.shared.try_check()
    }

    /// Like [`HeldLock::try_check`], but asks the server if necessary. Only [`ErrorKind::LockLost`] means a loss.
    pub fn check(&self) -> Result<()> {
        match self.try_check() {
            Some(result) => result,
            None => self.store.client().txn(self.guard(Txn::new())).map(drop),
        }
    }

    /// See [`Lock::release`]. A call that is changing the lock is canceled, and fails with [`ErrorKind::LockLost`].
    pub fn release(&self) -> Result<()> {
        self.shared.release(Lock::release)
    }

    /// Releases the lock at the end of its block. See [`release_after_work`].
    pub fn release_after_work(&self) -> Result<()> {
        self.shared
            .release(|lock| release_after_work(lock, Lock::release))
    }

    /// See [`Lock::upgrade`]. Later reads include everything that the other readers wrote.
    pub fn upgrade(&self, wait: Duration) -> Result<()> {
        self.store.synced(|_| self.change_mode(|lock| lock.upgrade(wait)))
    }

    /// See [`Lock::downgrade`].
    pub fn downgrade(&self) -> Result<()> {
        self.change_mode(Lock::downgrade)
    }

    /// Takes the lock out of the shared state, runs an upgrade or a downgrade, and puts it back.
    fn change_mode(&self, call: impl FnOnce(&mut Lock) -> Result<()>) -> Result<()> {
        let mut state = self.shared.state()?;
        let mut lock = match std::mem::replace(&mut *state, LockState::Changing(thread::current().id())) {
            LockState::Held(lock) => lock,
            other => {
                *state = other;
                let message = cause!("another call is upgrading or downgrading this lock")
                    .hint("wait until it returns");
                return Err(match *state {
                    LockState::Released(_) => released_error(),
                    _ => Error::new(ErrorKind::InvalidArgument, message),
                });
            }
        };
        drop(state);

        // A release by another thread or a signal handler cancels the call.
        let outer = CHANGING_LOCK.replace(Arc::downgrade(&self.shared));
        let outcome = blocking::interruptible(
            || SHOULD_CONTINUE.get()() && is_change_wanted(),
            || call(&mut lock),
        );
        CHANGING_LOCK.set(outer);

        let mut state = self.shared.state()?;
        if let LockState::Released(releaser) = &mut *state {
            let releaser = releaser.take();
            drop(state);
            // If nobody waits for the lock, dropping it releases it.
            if let Some(releaser) = releaser {
                let _ = releaser.send(lock);
            }
            return Err(released_error());
        }
        *state = LockState::Held(lock);
        outcome
    }
}

/// Returns whether the lock that this thread is changing has not been released meanwhile.
fn is_change_wanted() -> bool {
    let changing = CHANGING_LOCK.with_borrow(Weak::upgrade);
    changing.is_some_and(|lock| matches!(lock.state().as_deref(), Ok(LockState::Changing(_))))
}

impl SharedLock {
    /// Locks the state. In a forked child it never waits, and fails if a thread of the parent was using the lock. In
    /// all other cases, [`Lock`] itself notices the fork.
    fn state(&self) -> Result<MutexGuard<'_, LockState>> {
        if self.process == std::process::id() {
            return Ok(self.state.lock().ignore_poison());
        }
        let message = "the lock belongs to the process that took it, not to its forked child";
        match self.state.try_lock() {
            Ok(state) if !matches!(*state, LockState::Changing(_)) => Ok(state),
            _ => Err(Error::new(ErrorKind::LockLost, message)),
        }
    }

    pub(super) fn try_check(&self) -> Option<Result<()>> {
        match self.state().as_deref_mut() {
            Ok(LockState::Held(lock)) => Some(lock.check()),
            Ok(LockState::Changing(_)) => None,
            Ok(LockState::Released(_)) => Some(Err(released_error())),
            Err(inherited) => Some(Err(inherited.clone())),
        }
    }

    /// Ends the fencing, and lets `release` give up the client's lock, unless that has happened before.
    pub(super) fn release(&self, release: fn(&mut Lock) -> Result<()>) -> Result<()> {
        self.record.release_with(|| self.take_and(release))
    }

    fn take_and(&self, release: fn(&mut Lock) -> Result<()>) -> Result<()> {
        let mut state = self.state()?;
        if matches!(*state, LockState::Released(_)) {
            return Ok(());
        }
        let mut lock = match std::mem::replace(&mut *state, LockState::Released(None)) {
            LockState::Held(lock) => {
                drop(state);
                lock
            }
            LockState::Changing(changer) if changer != thread::current().id() => {
                let (sender, receiver) = mpsc::channel();
                *state = LockState::Released(Some(sender));
                drop(state);
                await_hand_over(&receiver)?
            }
            // This thread is changing the lock itself, so this is a signal handler. It cannot wait for the call that it
            // has interrupted, and that call will drop the lock.
            _ => return Ok(()),
        };
        release(&mut lock)
    }
}

impl Drop for SharedLock {
    fn drop(&mut self) {
        // The client's lock releases itself when it is dropped.
        let _ = self.record.release_with(|| Ok(()));
    }
}

/// Waits until the canceled call of another thread sends the lock.
fn await_hand_over(receiver: &mpsc::Receiver<Box<Lock>>) -> Result<Box<Lock>> {
    let deadline = Instant::now() + HAND_OVER_TIMEOUT;
    loop {
        match receiver.recv_timeout(INTERRUPT_CHECK_INTERVAL) {
            Ok(lock) => return Ok(lock),
            Err(RecvTimeoutError::Timeout) if Instant::now() < deadline => blocking::check_interrupt()?,
            Err(_) => {
                let message = "another call is still changing this lock, and releases it when it ends";
                return Err(Error::new(ErrorKind::Timeout, message));
            }
        }
    }
}

pub(super) fn released_error() -> Error {
    Error::new(ErrorKind::LockLost, "the lock was released")
}
