//! Lets other greenlets run while a call of the Python module waits, in programs that use gevent.
//!
//! Under gevent, a call runs on a thread of its own, while its greenlet waits for a pipe in the patched `select`
//! module. gevent's thread pool could deadlock: if all its threads wait for a cfgstore lock, the call that would
//! release that lock finds no free thread. The call must own its data, because a switch moves the greenlet's stack
//! away.

use std::cell::RefCell;
use std::io::{self, PipeReader, PipeWriter, Write};
use std::os::fd::AsRawFd;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use cfgstore_client::blocking::spawn_thread;
use cfgstore_client::{Error, ErrorKind, Result};
use cfgstore_common::IgnorePoison;
use cfgstore_local::interruptible;
use pyo3::intern;
use pyo3::prelude::*;

use crate::wait::{imported, wait_readable};

/// Interval at which a waiting greenlet checks whether it has been copied into a forked child.
const FORK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

thread_local! {
    /// Alive while a greenlet waits for the call that this thread runs.
    static WAITER: RefCell<Weak<()>> = const { RefCell::new(Weak::new()) };
}

/// The state that a greenlet shares with the thread that runs its call.
struct Call<T> {
    /// The call's result or panic, or `None` while it runs.
    outcome: Mutex<Option<std::thread::Result<Result<T>>>>,
    /// Readable once there is an outcome. The thread keeps both ends of the pipe open, so its write cannot fail.
    done_reader: PipeReader,
    done_writer: PipeWriter,
}

/// Returns whether gevent has patched `select`, and the current greenlet may yield.
pub(crate) fn is_active(py: Python<'_>) -> PyResult<bool> {
    let Some(monkey) = imported(intern!(py, "gevent.monkey"))? else {
        return Ok(false);
    };
    // Another thread may still be importing the module.
    let Some(is_patched) = monkey.getattr_opt(intern!(py, "is_module_patched"))? else {
        return Ok(false);
    };
    if !is_patched.call1((intern!(py, "select"),))?.is_truthy()? {
        return Ok(false);
    }
    let Some(hub) = imported(intern!(py, "gevent.hub"))? else {
        return Ok(false);
    };
    // The hub is gevent's event loop, to which all other greenlets yield. Signal handlers and finalizers can run in the
    // hub itself, and must not yield there.
    let current = hub.call_method0(intern!(py, "getcurrent"))?;
    Ok(!current.is_instance(&hub.getattr(intern!(py, "Hub"))?)?)
}

/// Runs `call` while other greenlets run. An exception in this greenlet, such as `gevent.Timeout`, cancels it.
///
/// The outer result holds such an exception, and the inner one is the call's own.
pub(crate) fn run_yielding<T: Send + 'static>(
    py: Python<'_>,
    call: impl FnOnce() -> Result<T> + Send + 'static,
) -> PyResult<Result<T>> {
    // The thread has only a weak reference to this token, so leaving this function in any way cancels the call.
    let waiter = Arc::new(());
    let shared = match spawn_call(call, Arc::downgrade(&waiter)) {
        Ok(shared) => shared,
        Err(error) => return Ok(Err(error)),
    };

    let original_pid = std::process::id();
    loop {
        let waited = wait_readable(py, &[shared.done_reader.as_raw_fd()], FORK_CHECK_INTERVAL);
        if std::process::id() != original_pid {
            // This is a forked child. The outcome and the descriptors belong to the parent, which continues the call.
            std::mem::forget(shared);
            let message = "the call was canceled: it belongs to the process that this one was forked from";
            return waited.map(|()| {
                Err(Error {
                    // The parent may still complete a write.
                    maybe_committed: true,
                    ..Error::new(ErrorKind::Canceled, message)
                })
            });
        }

        waited?;
        if let Some(outcome) = shared.outcome.lock().ignore_poison().take() {
            return Ok(outcome.unwrap_or_else(|panic| resume_unwind(panic)));
        }
    }
}

/// Starts `call` on a new thread. It is canceled once `waiter` is dead.
fn spawn_call<T: Send + 'static>(
    call: impl FnOnce() -> Result<T> + Send + 'static,
    waiter: Weak<()>,
) -> Result<Arc<Call<T>>> {
    let (done_reader, done_writer) = io::pipe().map_err(|error| {
        let message = format!("cannot set up a call: {error}; check the limit on open files");
        Error::new(ErrorKind::Exhausted, message)
    })?;

    let outcome = Mutex::new(None);
    let shared = Arc::new(Call {
        outcome,
        done_reader,
        done_writer,
    });
    let call_state = shared.clone();
    spawn_thread("cfgstore-call", move || {
        WAITER.set(waiter);
        let is_awaited = || WAITER.with_borrow(|waiter| waiter.strong_count() > 0);
        let outcome = catch_unwind(AssertUnwindSafe(|| interruptible(is_awaited, call)));
        *call_state.outcome.lock().ignore_poison() = Some(outcome);
        let _ = (&call_state.done_writer).write(&[0]);
    })?;
    Ok(shared)
}
