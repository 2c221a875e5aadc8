//! Takes a lock, a reader-writer lock or a permit for a script, and runs a callback under a lock.

use std::rc::Rc;
use std::time::Duration;

use cfgstore_client::LockOptions;
use cfgstore_local::Writes;
use ext_php_rs::types::Zval;

use super::callers::{Tenure, is_called_by_adapter};
use super::{Lock, LockState, Session};
use crate::api::exceptions;
use crate::engine::arguments::Callback;
use crate::engine::class::Object;
use crate::engine::zval::Shared;
use crate::engine::{protect, sys};
use crate::failure::{Failure, Result};
use crate::interrupts;
use crate::module::globals;

/// The way in which a script holds a name, or asks for it.
#[derive(Clone, Copy, PartialEq)]
pub enum Mode {
    Exclusive,
    Read,
    Write,
    /// One of so many permits.
    Permit(i64),
}

impl Mode {
    /// Returns whether locks in the modes `held` keep a request in this mode waiting for as long as they last.
    fn is_blocked_by(self, held: &[Mode]) -> bool {
        let permits_held = held.iter().filter(|mode| matches!(mode, Mode::Permit(_))).count();
        match self {
            Mode::Exclusive | Mode::Write => held.len() > permits_held,
            Mode::Read => held.contains(&Mode::Write) || held.contains(&Mode::Exclusive),
            Mode::Permit(permits) => permits_held > 0 && permits_held as i64 >= permits,
        }
    }
}

pub fn acquire(session: &Session, name: &[u8], mode: Mode, options: &LockOptions) -> Result<Object<Lock>> {
    take(session, name, mode, options)?.to_object()
}

/// Holds a lock while a callback runs, and returns its result.
pub fn run_with(session: &Session, name: &[u8], callback: Callback, options: &LockOptions) -> Result<Shared> {
    let state = take(session, name, Mode::Exclusive, options)?;
    let mut result = Zval::new();
    let called = state.to_object().and_then(|object| {
        // SAFETY: the callback was checked, and a request is running.
        protect(|| unsafe { sys::cfg_call(callback.0, &object.0, &mut result) }).map(|()| object)
    });
    // After a fatal error, the shutdown functions still run, and may want the lock.
    let _object = called.inspect_err(|_| state.release_quietly())?;
    let (result, has_thrown) = (Shared::new(result), sys::cfg_has_exception());

    match interrupts::finally(|| state.release_after_work()) {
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

fn take(session: &Session, name: &[u8], mode: Mode, options: &LockOptions) -> Result<Rc<LockState>> {
    let (name, callers) = (session.full_name(name)?, &globals().locks.callers);
    let tenure = if is_called_by_adapter() {
        Tenure::Adapter
    } else {
        callers.check_none_dropped()?;
        Tenure::Program
    };

    let lock = wait_unless_futile(session, &name, mode, options.wait, |wait| {
        let options = LockOptions { wait, ..*options };
        session.call_waiting(wait, |client| match mode {
            Mode::Exclusive => client.lock(&name, &options),
            Mode::Read => client.read_lock(&name, &options),
            Mode::Write => client.write_lock(&name, &options),
            Mode::Permit(permits) => client.semaphore(&name, permits, &options),
        })
    })?;
    session.follow_lock(&lock)?;
    let state = LockState::new(session, lock);
    state.mode.set(Some(mode));
    callers.add(&state, &name, tenure)?;
    Ok(state)
}

/// Calls `ask` with `wait`, or without a wait if this thread's own locks are in the way. No fiber can release one while
/// the thread waits. An adapter does wait, because its framework would ask again at once.
pub(super) fn wait_unless_futile<T>(
    session: &Session,
    name: &[u8],
    mode: Mode,
    wait: Duration,
    ask: impl Fn(Duration) -> Result<T>,
) -> Result<T> {
    let is_futile = !wait.is_zero()
        && !is_called_by_adapter()
        && mode.is_blocked_by(&globals().locks.callers.modes_held(name, &session.client()?)?);
    if is_futile {
        match ask(Duration::ZERO) {
            // This thread has lost its lock, and has not heard of that yet.
            Err(Failure::Store(error)) if error.holder.as_ref().is_some_and(|it| !it.is_this_process) => {}
            answer => return answer,
        }
    }
    ask(wait)
}
