//! Calls that wait.

use std::cell::RefCell;
use std::time::Duration;

use cfgstore_client::trace::within;
use cfgstore_local::interruptible;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyString};

use crate::exit::guard_against_thread_exit;
use crate::{aio, gevent, trace};

thread_local! {
    /// The exception that a signal handler raised while this thread was blocked in a call.
    static RAISED: RefCell<Option<PyErr>> = const { RefCell::new(None) };
}

/// Runs a call without the GIL. Signal handlers and other greenlets still run, and an exception (Ctrl-C) cancels
/// the call. The call's requests join the caller's distributed trace.
pub(crate) fn waiting<T: Send + 'static>(
    py: Python<'_>,
    call: impl FnOnce() -> cfgstore_client::Result<T> + Send + 'static,
) -> PyResult<cfgstore_client::Result<T>> {
    guard_against_thread_exit();
    let context = trace::context(py)?;
    waiting_untraced(py, move || within(context, call))
}

/// Like [`waiting`], without the cost of asking a tracer.
pub(crate) fn waiting_untraced<T: Send + 'static>(
    py: Python<'_>,
    call: impl FnOnce() -> cfgstore_client::Result<T> + Send + 'static,
) -> PyResult<cfgstore_client::Result<T>> {
    guard_against_thread_exit();
    if gevent::is_active(py)? {
        gevent::run_yielding(py, call)
    } else {
        without_gil(py, call)
    }
}

/// Like [`waiting_untraced`], for a call that has nothing to wait for. Other greenlets do not run.
pub(crate) fn without_gil<T: Send>(
    py: Python<'_>,
    call: impl FnOnce() -> cfgstore_client::Result<T> + Send,
) -> PyResult<cfgstore_client::Result<T>> {
    guard_against_thread_exit();
    let result = py.detach(|| interruptible(should_continue, call));
    match RAISED.take() {
        Some(raised) => Err(raised),
        None => Ok(result),
    }
}

fn should_continue() -> bool {
    // A call may ignore the cancellation of an optional step and wait again. The exception must survive that.
    if RAISED.with_borrow(Option::is_some) || aio::is_canceled() {
        return false;
    }
    // No handler runs once the interpreter is finalizing.
    let handled = Python::try_attach(|py| py.check_signals()).unwrap_or(Ok(()));
    let should_continue = handled.is_ok();
    RAISED.set(handled.err());
    should_continue
}

/// Waits in Python's own poll, so that other threads and greenlets run and Ctrl-C interrupts the wait.
pub(crate) fn wait_readable(py: Python<'_>, descriptors: &[i32], at_most: Duration) -> PyResult<()> {
    guard_against_thread_exit();
    let poll = py.import("select")?.call_method0("poll")?;
    for fd in descriptors {
        // 1 is POLLIN.
        poll.call_method1("register", (fd, 1))?;
    }
    // Rounded up, or the last millisecond would be spent spinning.
    poll.call_method1("poll", (at_most.as_nanos().div_ceil(1_000_000) as u64,))?;
    Ok(())
}

/// Returns a module if the application has imported it.
pub(crate) fn imported<'py>(name: &Bound<'py, PyString>) -> PyResult<Option<Bound<'py, PyAny>>> {
    static MODULES: PyOnceLock<Py<PyDict>> = PyOnceLock::new();
    MODULES.import(name.py(), "sys", "modules")?.get_item(name)
}
