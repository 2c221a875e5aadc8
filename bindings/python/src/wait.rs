//! Calls that wait.

use std::cell::RefCell;

use cfgstore_client::blocking::interruptible;
use cfgstore_client::trace::within;
use pyo3::prelude::*;

use crate::trace;

thread_local! {
    /// The exception that a signal handler raised while this thread was blocked in a call.
    static RAISED: RefCell<Option<PyErr>> = const { RefCell::new(None) };
}

/// Runs a call without the GIL. Signal handlers still run, and an exception from one (Ctrl-C) cancels the
/// call. The call's requests join the caller's distributed trace.
pub(crate) fn waiting<T: Send>(
    py: Python<'_>,
    call: impl FnOnce() -> cfgstore_client::Result<T> + Send,
) -> PyResult<cfgstore_client::Result<T>> {
    let context = trace::context(py)?;
    waiting_untraced(py, || within(context, call))
}

/// Like [`waiting`], without the cost of asking a tracer.
pub(crate) fn waiting_untraced<T: Send>(
    py: Python<'_>,
    call: impl FnOnce() -> cfgstore_client::Result<T> + Send,
) -> PyResult<cfgstore_client::Result<T>> {
    let result = py.detach(|| interruptible(should_continue, call));
    match RAISED.take() {
        Some(raised) => Err(raised),
        None => Ok(result),
    }
}

fn should_continue() -> bool {
    // A call may ignore the cancellation of an optional step and wait again. The exception must survive that.
    if RAISED.with_borrow(Option::is_some) {
        return false;
    }
    let handled = Python::attach(|py| py.check_signals());
    let should_continue = handled.is_ok();
    RAISED.set(handled.err());
    should_continue
}
