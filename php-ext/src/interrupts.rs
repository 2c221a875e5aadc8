//! Runs PHP's signal handlers and enforces its time limit while a call waits.
//!
//! A blocking call of the client core leaves its runtime several times a second and asks a callback whether
//! to continue. Handlers may use the same client, so they run in that callback only if nothing is borrowed.

use std::cell::Cell;

use cfgstore_client::blocking::interruptible;
use cfgstore_client::{ErrorKind, Result as ClientResult};

use crate::engine::{protect, sys};
use crate::failure::{Failure, Result};
use crate::module::globals;
use crate::read::now_ms;

/// How long [`deferring`] ignores interrupts. A profiler may interrupt constantly, and must not cancel every
/// request before its response arrives.
const MAX_DEFERRAL_MS: u64 = 500;

/// State that the callbacks share with the waiting call.
#[derive(Default)]
pub struct InterruptState {
    bailed_out: Cell<bool>,
    deferred_until_ms: Cell<u64>,
}

/// While an exception is pending, PHP would take a signal from its queue and not call the handler.
fn can_run_handlers() -> bool {
    sys::cfg_has_interrupt() && !sys::cfg_has_exception()
}

/// Runs pending signal handlers. Fails if a handler throws or exits, or if the time limit has passed.
pub fn run_pending() -> Result {
    if can_run_handlers() {
        // SAFETY: a request is running, and `protect` catches the bailout.
        protect(|| unsafe { sys::cfg_run_interrupt() })?;
        if sys::cfg_has_exception() {
            return Err(Failure::Pending);
        }
    }
    Ok(())
}

/// Like [`run_pending`], and also runs the handlers of a script that has not turned on `pcntl_async_signals()`. A wait
/// without end would otherwise keep them from ever running.
pub fn run_all_handlers() -> Result {
    run_pending()?;
    // SAFETY: a request is running, and `protect` catches the bailout.
    protect(|| unsafe { sys::cfg_dispatch_signals() })?;
    if sys::cfg_has_exception() {
        return Err(Failure::Pending);
    }
    Ok(())
}

/// Runs a clean-up as a `finally` block would, with the pending exception set aside, and then the handlers of the
/// signals that have arrived. PHP would drop those signals on its way to the `catch`.
pub fn finally(clean_up: impl FnOnce() -> Result) -> Result {
    // SAFETY: a request is running, and the exception is resumed below, unless the request ends.
    let thrown = unsafe { sys::cfg_suspend_exception() };
    let outcome = match clean_up() {
        Err(Failure::Bailout) => Err(Failure::Bailout),
        outcome => run_pending().and(outcome),
    };
    if let Some(thrown) = thrown.filter(|_| !matches!(outcome, Err(Failure::Bailout))) {
        // SAFETY: it was suspended above. Its destructor may run, and `protect` catches the bailout.
        protect(|| unsafe { sys::cfg_resume_exception(thrown) })?;
    }
    outcome
}

/// Runs a call during which signal handlers may run. If a handler fails, the call is canceled.
pub fn allowing<T>(call: impl FnOnce() -> ClientResult<T>) -> Result<T> {
    fn should_continue() -> bool {
        let bailed_out = &globals().interrupts.bailed_out;
        if bailed_out.get() {
            return false;
        }
        let result = run_pending();
        bailed_out.set(matches!(result, Err(Failure::Bailout)));
        result.is_ok()
    }
    match interruptible(should_continue, call) {
        _ if globals().interrupts.bailed_out.take() => Err(Failure::Bailout),
        Err(error) if error.kind == ErrorKind::Canceled && sys::cfg_has_exception() => Err(Failure::Pending),
        result => Ok(result?),
    }
}

/// Runs a call that borrows state, so that no handler may run during it. A signal cancels the call instead.
/// The handlers then run, and the call is repeated.
pub fn deferring<T>(mut call: impl FnMut() -> ClientResult<T>) -> Result<T> {
    fn should_continue() -> bool {
        !can_run_handlers() || now_ms() < globals().interrupts.deferred_until_ms.get()
    }
    loop {
        globals()
            .interrupts
            .deferred_until_ms
            .set(now_ms() + MAX_DEFERRAL_MS);
        match interruptible(should_continue, &mut call) {
            Err(error) if error.kind == ErrorKind::Canceled && sys::cfg_has_interrupt() => run_pending()?,
            result => return Ok(result?),
        }
    }
}
