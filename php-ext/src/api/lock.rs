//! `Cfgstore\Lock`. A lock lasts until it is released, or its request, unit of work or process ends. That of a recipe
//! or an adapter also ends with its objects.

mod callers;
mod take;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use cfgstore_client::{ErrorKind, LockOptions, blocking};
use cfgstore_local::fence::{self, Claim};
use cfgstore_local::{Dependency, Writes};
use ext_php_rs::{php_class, php_impl};

use super::session::Session;
use crate::engine::arguments::{Optional, Passed};
use crate::engine::class::{Class, Object, init_properties};
use crate::engine::convert::{Return, ToPhp, method, string};
use crate::engine::protect;
use crate::failure::{Failure, Result, invalid};
use crate::interrupts;
use crate::module::globals;
use callers::Callers;
pub use callers::{Tenure, observe_fibers};
pub use take::{Mode, acquire, run_with};

/// Longer durations are reduced to this one, which is unlimited in practice.
const MAX_SECONDS: f64 = 1e9;

#[php_class]
#[php(name = "Cfgstore\\Lock")]
#[derive(Default)]
pub struct Lock {
    /// `None` if a client did not create the object.
    state: Option<Rc<LockState>>,
}

/// The key and the token are not read from the properties, because a script can modify even readonly ones.
pub struct LockState {
    /// `None` after the release.
    lock: RefCell<Option<blocking::Lock>>,
    /// Whether a waiting call has taken the lock out, and must put it back.
    is_lent: Cell<bool>,
    /// The client that acquired the lock.
    session: Session,
    key: Vec<u8>,
    token: i64,
    /// `None` for the lock of a latch, a barrier, a job or a share.
    mode: Cell<Option<Mode>>,
    /// Set once [`Callers`] has the lock.
    claim: OnceCell<(Rc<Claim>, Tenure)>,
}

/// The locks that the current request has acquired.
#[derive(Default)]
pub struct RequestLocks {
    locks: RefCell<Vec<Weak<LockState>>>,
    /// During a unit of work: the locks from before it, which outlast it.
    outer: RefCell<Vec<Weak<LockState>>>,
    pub callers: Callers,
}

impl RequestLocks {
    fn add(&self, state: &Rc<LockState>) {
        let mut locks = self.locks.borrow_mut();
        locks.retain(|state| state.strong_count() > 0);
        locks.push(Rc::downgrade(state));
    }

    pub fn begin_unit(&self) {
        self.outer.swap(&self.locks);
        self.callers.set_in_unit(true);
    }

    /// Releases the locks of the unit. It waits for the responses, because the next unit may want the same lock.
    pub fn end_unit(&self) {
        for state in self
            .locks
            .replace(self.outer.take())
            .iter()
            .filter_map(Weak::upgrade)
        {
            state.release_quietly();
        }
        self.callers.set_in_unit(false);
        self.callers.prune();
    }

    /// Releases all locks without waiting for a response.
    pub fn release_all(&self) {
        for locks in [&self.locks, &self.outer] {
            while let Some(state) = locks.borrow_mut().pop() {
                if let Some(state) = state.upgrade() {
                    state.discard();
                }
            }
        }
        self.callers.set_in_unit(false);
        self.callers.prune();
    }
}

impl Passed for Lock {
    const INTERFACE: &str = super::interfaces::LOCK;
}

pub fn register() -> ext_php_rs::error::Result<()> {
    let class = Class::register_native::<Lock>(|_| ())?;
    class.declare_readonly::<i64>("token");
    class.declare_readonly::<String>("key");
    Ok(())
}

pub fn options(ttl: f64, wait: f64) -> Result<LockOptions> {
    Ok(LockOptions {
        ttl: duration("ttl", ttl)?,
        wait: duration("wait", wait)?,
    })
}

pub fn duration(name: &str, seconds: f64) -> Result<Duration> {
    if seconds >= 0.0 {
        return Ok(Duration::from_secs_f64(seconds.min(MAX_SECONDS)));
    }
    Err(invalid(format!(
        "{name} is {seconds}; expected seconds, not negative"
    )))
}

impl LockState {
    /// Binds a lock to the current request.
    pub fn new(session: &Session, lock: blocking::Lock) -> Rc<LockState> {
        let state = LockState::unbound(session, lock);
        globals().locks.add(&state);
        state
    }

    /// For a lock that ends with another one, and must outlast the current unit of work if that one does.
    pub fn unbound(session: &Session, lock: blocking::Lock) -> Rc<LockState> {
        Rc::new(LockState {
            key: lock.key().to_vec(),
            token: lock.token(),
            lock: RefCell::new(Some(lock)),
            is_lent: Cell::new(false),
            session: session.clone(),
            mode: Cell::new(None),
            claim: OnceCell::new(),
        })
    }

    /// Returns `None` if the lock has a claim already, or was released.
    fn new_claim(&self) -> Option<Rc<Claim>> {
        let lock = self.lock.borrow();
        let lock = lock.as_ref().filter(|_| self.claim.get().is_none())?;
        Some(Rc::new(Claim::new(lock)))
    }

    fn end_claim(&self) {
        if let Some((claim, _)) = self.claim.get() {
            claim.end();
        }
    }

    pub fn to_object(self: &Rc<LockState>) -> Result<Object<Lock>> {
        let object = Object::new(Lock {
            state: Some(self.clone()),
        })?;
        protect(|| init_properties(&object.0, [self.token.to_php(), string(&self.key)]))?;
        Ok(object)
    }

    fn is_held(&self) -> Result<bool> {
        interrupts::deferring(|| Ok(self.lock.borrow_mut().as_mut().is_some_and(|lock| lock.is_held())))
    }

    /// Fails with the reason if the lock is no longer held.
    pub fn check(&self) -> Result {
        interrupts::deferring(|| self.check_now())?;
        self.check_not_released()
    }

    /// No signal handler may run during this call. It succeeds for a lock that is lent or released.
    fn check_now(&self) -> cfgstore_client::Result<()> {
        self.lock
            .borrow_mut()
            .as_mut()
            .map_or(Ok(()), blocking::Lock::check)
    }

    pub fn check_not_released(&self) -> Result {
        if self.lock.borrow().is_none() {
            let message = format!("the lock with token {} was released", self.token);
            return Err(Failure::new(ErrorKind::LockLost, message));
        }
        Ok(())
    }

    /// Releases the lock without waiting for a response.
    pub fn discard(&self) {
        self.take();
    }

    fn take(&self) -> Option<blocking::Lock> {
        self.end_claim();
        self.is_lent.set(false);
        self.lock.take()
    }

    pub fn release(&self) -> Result {
        // The lock is taken out first, because a signal handler may use the object during the wait.
        let Some(mut lock) = self.take() else {
            return Ok(());
        };
        interrupts::allowing(|| self.release_taken(&mut lock))
    }

    /// Releases the lock at the end of its block, and fails only if it was lost before. See [`fence::release_after_work`].
    fn release_after_work(&self) -> Result {
        let Some(mut lock) = self.take() else {
            return Ok(());
        };
        interrupts::allowing(|| fence::release_after_work(&mut lock, |lock| self.release_taken(lock)))
    }

    /// Releases the lock where no PHP code may run, and nobody is left to hear of a loss.
    fn release_quietly(&self) {
        if let Some(mut lock) = self.take() {
            // Dropping the lock releases it in any case.
            let _ = blocking::interruptible(|| true, || self.release_taken(&mut lock));
        }
    }

    /// During an outage, a web request waits just long enough to learn that the lock was lost. Closing the
    /// connection releases it in any case.
    fn release_taken(&self, lock: &mut blocking::Lock) -> cfgstore_client::Result<()> {
        let Session { scope, timeout } = &self.session;
        // No signal handler may run while the source is borrowed.
        let checked = blocking::interruptible(
            || true,
            || {
                scope
                    .store
                    .source_for_wait()
                    .check_outage(Dependency::Quorum, *timeout)
            },
        );
        if checked.is_ok() {
            return lock.release();
        }
        blocking::interruptible(|| false, || lock.release()).map_err(|error| match error.kind {
            ErrorKind::Canceled => cfgstore_client::Error::new(
                ErrorKind::Timeout,
                "the store is unreachable and has not confirmed the release; the lock ends when it is back",
            ),
            _ => error,
        })
    }

    fn upgrade(&self, wait: Duration) -> Result {
        let upgrade = |wait| self.convert(Mode::Write, wait, |lock| lock.upgrade(wait));
        // The lock is not in its own way.
        let mode = self.mode.take();
        let name = globals().locks.callers.name_of(self).unwrap_or_default();
        let upgraded = take::wait_unless_futile(&self.session, &name, Mode::Write, wait, upgrade);
        self.mode.set(self.mode.get().or(mode));
        upgraded?;
        self.session.catch_up()
    }

    /// Changes the mode of a reader-writer lock. To a signal handler that runs meanwhile, the lock is not held.
    fn convert(
        &self,
        mode: Mode,
        wait: Duration,
        change: impl FnOnce(&mut blocking::Lock) -> cfgstore_client::Result<()>,
    ) -> Result {
        let Some(mut lock) = self.lock.take() else {
            return self.check_not_released();
        };
        self.is_lent.set(true);
        let changed = self.session.call_waiting(wait, |_| change(&mut lock));
        if self.is_lent.take() {
            self.lock.replace(Some(lock));
        }
        changed?;
        self.mode.set(Some(mode));
        self.check_not_released()
    }
}

impl Drop for LockState {
    fn drop(&mut self) {
        self.end_claim();
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Such a lock has only one object.
        if let Some((claim, Tenure::Program)) = self.state.as_ref().and_then(|state| state.claim.get()) {
            claim.mark_dropped();
        }
    }
}

impl Lock {
    fn state(&self) -> Result<&LockState> {
        let message = r"The Cfgstore\Lock was not created by Cfgstore\Client::lock()";
        self.state
            .as_deref()
            .ok_or_else(|| Failure::of_class("Error", message))
    }

    /// Returns the full key and the fencing token, even after the release.
    pub fn key_and_token(&self) -> Result<(Vec<u8>, i64)> {
        self.state().map(|state| (state.key.clone(), state.token))
    }
}

#[php_impl]
impl Lock {
    fn is_held(&self) -> Return<bool> {
        method(|| self.state.as_deref().map_or(Ok(false), LockState::is_held))
    }

    fn release(&self) -> Return {
        method(|| self.state.as_deref().map_or(Ok(()), LockState::release))
    }

    #[php(defaults(wait = 0.0))]
    fn upgrade(&self, wait: Optional<f64>) -> Return {
        method(|| {
            let wait = duration("wait", wait.0)?;
            self.state()?.upgrade(wait)
        })
    }

    fn downgrade(&self) -> Return {
        method(|| {
            self.state()?
                .convert(Mode::Read, Duration::ZERO, blocking::Lock::downgrade)
        })
    }
}
