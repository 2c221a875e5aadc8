//! The waiting and closing that the Python module's watches share.
//!
//! A [`SharedWatch`] returns an item that has already arrived, or else waits until the watch's file descriptor is readable.
//! Another thread can close the watch at any time, which ends that wait.

use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use cfgstore_client::{Error, ErrorKind, Result};
use cfgstore_common::IgnorePoison;
use cfgstore_os::EventFd;
use pyo3::prelude::*;

use crate::detach::DetachOnDrop;
use crate::errors::{IntoPython, invalid, is_ours};
use crate::wait::wait_readable;

/// Maximum duration of one poll(2) call, whose timeout is a 32-bit number.
const MAX_POLL_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// An open watch. Its methods must not block or call Python, because a thread switch under the mutex could deadlock.
pub(crate) trait Source: Send {
    type Item;

    /// Returns an item that has already arrived.
    fn take(&mut self) -> Result<Option<Self::Item>>;

    /// Returns a file descriptor that becomes readable when there may be an item.
    fn fd(&mut self) -> Result<i32>;
}

/// A watch that several threads can wait for and close.
pub(crate) struct SharedWatch<S: Source> {
    /// How long an iteration waits for an item. `None` waits for ever.
    pub timeout: Option<Duration>,
    /// The watch, or `None` once it is closed.
    open: Mutex<Option<DetachOnDrop<S>>>,
    /// One flag for each waiting thread, with which `close` wakes it.
    waiters: Mutex<Vec<Weak<EventFd>>>,
    /// Whether the last `for` loop began while the watch was open. If so, closing the watch ends the loop quietly. A
    /// loop that begins on a closed watch raises an error instead.
    loop_began_open: AtomicBool,
}

impl<S: Source> SharedWatch<S> {
    pub fn new(source: S, timeout: Option<Duration>) -> SharedWatch<S> {
        SharedWatch {
            timeout,
            open: Mutex::new(Some(DetachOnDrop::new(source))),
            waiters: Mutex::default(),
            loop_began_open: AtomicBool::new(false),
        }
    }

    /// Runs `step` on the watch, or raises if that is closed.
    fn with_watch<T>(&self, py: Python<'_>, step: impl FnOnce(&mut S) -> Result<T>) -> PyResult<T> {
        let done = self.if_open(step);
        done.ok_or_else(|| invalid(py, "the watch is closed"))?
            .into_python(py)
    }

    /// Runs `step` on the watch, unless that is closed.
    pub fn if_open<T>(&self, step: impl FnOnce(&mut S) -> T) -> Option<T> {
        let mut open = self.open.lock().ignore_poison();
        open.as_mut().map(|open| step(open))
    }

    /// Returns the next item, or `None` after the timeout.
    pub fn wait(&self, py: Python<'_>, timeout: Option<Duration>) -> PyResult<Option<S::Item>> {
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        loop {
            if let Some(item) = self.with_watch(py, S::take)? {
                return Ok(Some(item));
            }
            let left = deadline.map_or(MAX_POLL_TIMEOUT, |deadline| {
                deadline
                    .saturating_duration_since(Instant::now())
                    .min(MAX_POLL_TIMEOUT)
            });
            if left.is_zero() && deadline.is_some() {
                return Ok(None);
            }
            // Sleep until the watch has an item or is closed. After a close, the next call on the watch raises.
            let closed = self.add_waiter().into_python(py)?;
            wait_readable(py, &[self.fd(py)?, closed.as_fd().as_raw_fd()], left)?;
        }
    }

    /// Marks the start of a for statement.
    pub fn begin_loop(&self) {
        self.loop_began_open.store(!self.is_closed(), Relaxed);
    }

    /// Returns the next item of a `for` loop, or `None` to end the loop. If the watch is closed during the loop, this
    /// module's error is swallowed. Other exceptions, such as `KeyboardInterrupt`, still pass.
    pub fn next_of_loop(&self, py: Python<'_>) -> PyResult<Option<S::Item>> {
        match self.wait(py, self.timeout) {
            Err(error) if self.loop_began_open.load(Relaxed) && self.is_closed() && is_ours(py, &error) => {
                Ok(None)
            }
            next => next,
        }
    }

    fn is_closed(&self) -> bool {
        self.open.lock().ignore_poison().is_none()
    }

    /// Returns a new event that [`SharedWatch::close`] will set.
    fn add_waiter(&self) -> Result<Arc<EventFd>> {
        let closed = Arc::new(EventFd::new().map_err(|error| {
            let message = format!("cannot wait for a change: {error}; check the limit on open files");
            Error::new(ErrorKind::Exhausted, message)
        })?);
        let mut waiters = self.waiters.lock().ignore_poison();
        waiters.retain(|waiter| waiter.strong_count() > 0);
        waiters.push(Arc::downgrade(&closed));
        Ok(closed)
    }

    pub fn fd(&self, py: Python<'_>) -> PyResult<i32> {
        self.with_watch(py, S::fd)
    }

    pub fn close(&self) {
        let open = self.open.lock().ignore_poison().take();
        let waiters = std::mem::take(&mut *self.waiters.lock().ignore_poison());
        for closed in waiters.iter().filter_map(Weak::upgrade) {
            closed.set(true);
        }
        drop(open);
    }
}
