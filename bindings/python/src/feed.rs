//! The waiting and closing that all kinds of watch share.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use cfgstore_client::Result;
use cfgstore_common::IgnorePoison;
use pyo3::prelude::*;

use crate::detach::DetachOnDrop;
use crate::errors::{IntoPython, invalid};
use crate::wait::wait_readable;

/// Maximum duration of one poll(2) call, whose timeout is a 32-bit number.
const LONGEST_POLL: Duration = Duration::from_secs(24 * 3600);

/// An open watch. Its methods must not block or call Python, because a thread switch under the mutex could deadlock.
pub(crate) trait Source: Send {
    type Item;

    /// Returns an item that has already arrived.
    fn take(&mut self) -> Result<Option<Self::Item>>;

    fn fd(&mut self) -> Result<i32>;
}

pub(crate) struct Feed<S: Source> {
    /// How long an iteration waits for an item.
    pub timeout: Option<Duration>,
    open: Mutex<Option<DetachOnDrop<S>>>,
}

impl<S: Source> Feed<S> {
    pub fn new(source: S, timeout: Option<Duration>) -> Feed<S> {
        Feed {
            timeout,
            open: Mutex::new(Some(DetachOnDrop::new(source))),
        }
    }

    fn step<T>(&self, py: Python<'_>, step: impl FnOnce(&mut S) -> Result<T>) -> PyResult<T> {
        let done = {
            let mut open = self.open.lock().ignore_poison();
            open.as_mut().map(|open| step(open))
        };
        done.ok_or_else(|| invalid(py, "the watch is closed"))?
            .into_python(py)
    }

    pub fn wait(&self, py: Python<'_>, timeout: Option<Duration>) -> PyResult<Option<S::Item>> {
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        loop {
            if let Some(item) = self.step(py, S::take)? {
                return Ok(Some(item));
            }
            let left = deadline.map_or(LONGEST_POLL, |deadline| {
                deadline
                    .saturating_duration_since(Instant::now())
                    .min(LONGEST_POLL)
            });
            if left.is_zero() && deadline.is_some() {
                return Ok(None);
            }
            wait_readable(py, self.fd(py)?, left)?;
        }
    }

    pub fn fd(&self, py: Python<'_>) -> PyResult<i32> {
        self.step(py, S::fd)
    }

    pub fn close(&self) {
        let open = self.open.lock().ignore_poison().take();
        drop(open);
    }
}
