//! `Cfgstore\Lock`. A lock is released when its object, its request or its process ends.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use cfgstore_client::{ErrorKind, LockOptions, blocking};
use cfgstore_local::Dependency;
use cfgstore_local::Writes;
use ext_php_rs::types::Zval;
use ext_php_rs::{php_class, php_impl};

use super::exceptions;
use super::session::Session;
use crate::engine::arguments::{Callback, Optional, Passed};
use crate::engine::class::{Class, Object, init_properties};
use crate::engine::convert::{Return, ToPhp, method, string};
use crate::engine::zval::Shared;
use crate::engine::{protect, sys};
use crate::failure::{Failure, Result, invalid};
use crate::interrupts;
use crate::module::globals;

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
}

/// The locks that the current request has acquired.
#[derive(Default)]
pub struct RequestLocks {
    locks: RefCell<Vec<Weak<LockState>>>,
    /// During a unit of work: the locks from before it, which outlast it.
    outer: RefCell<Vec<Weak<LockState>>>,
}

impl RequestLocks {
    fn add(&self, state: &Rc<LockState>) {
        let mut locks = self.locks.borrow_mut();
        locks.retain(|state| state.strong_count() > 0);
        locks.push(Rc::downgrade(state));
    }

    pub fn begin_unit(&self) {
        self.outer.swap(&self.locks);
    }

    /// Releases the locks of the unit. It waits for the responses, because the next unit may want the same lock.
    pub fn end_unit(&self) {
        for state in self
            .locks
            .replace(self.outer.take())
            .iter()
            .filter_map(Weak::upgrade)
        {
            // Nobody is left to hear that a lock was lost, and dropping it releases it in any case.
            let _ = state.take().map(|mut lock| state.release_taken(&mut lock));
        }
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

pub fn acquire(session: &Session, name: &[u8], ttl: f64, wait: f64) -> Result<Object<Lock>> {
    take(session, name, ttl, wait)?.to_object()
}

/// Holds a lock while a callback runs, and returns its result.
pub fn run_with(session: &Session, name: &[u8], callback: Callback, ttl: f64, wait: f64) -> Result<Shared> {
    let state = take(session, name, ttl, wait)?;
    let (object, mut result) = (state.to_object()?, Zval::new());
    // SAFETY: the callback was checked, and a request is running.
    protect(|| unsafe { sys::cfg_call(callback.0, &object.0, &mut result) })?;
    let (result, has_thrown) = (Shared::new(result), sys::cfg_has_exception());

    match state.release() {
        Ok(()) if !has_thrown => Ok(result),
        Ok(()) => Err(Failure::Pending),
        Err(Failure::Store(error)) if has_thrown => {
            // SAFETY: an exception is pending.
            protect(|| unsafe { sys::cfg_append_exception(&mut exceptions::from_error(&error)) })?;
            Err(Failure::Pending)
        }
        Err(failure) => {
            // The result's destructor may run PHP code.
            protect(|| drop(result))?;
            Err(failure)
        }
    }
}

fn take(session: &Session, name: &[u8], ttl: f64, wait: f64) -> Result<Rc<LockState>> {
    if name.is_empty() {
        return Err(invalid("the lock has no name; name at least one byte"));
    }
    let options = options(ttl, wait)?;
    let lock = session.call_waiting(options.wait, |client| {
        client.lock(session.scope.prefixed(name), &options)
    })?;
    session.follow_lock(&lock)?;
    Ok(LockState::new(session, lock))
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
        })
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
        interrupts::deferring(|| {
            self.lock
                .borrow_mut()
                .as_mut()
                .map_or(Ok(()), blocking::Lock::check)
        })?;
        self.check_not_released()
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

    /// Changes the mode of a reader-writer lock. To a signal handler that runs meanwhile, the lock is not held.
    fn convert(
        &self,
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
        self.check_not_released()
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
            self.state()?.convert(wait, |lock| lock.upgrade(wait))?;
            self.state()?.session.catch_up()
        })
    }

    fn downgrade(&self) -> Return {
        method(|| self.state()?.convert(Duration::ZERO, blocking::Lock::downgrade))
    }
}
